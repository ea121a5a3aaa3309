package warlock;

import java.io.EOFException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;

/**
 * Sends the commands of a section from a blocking socket, and renews and repeats nothing. Its cost
 * is the floor for the library's.
 */
final class PlainSocket {
    private final SocketChannel channel;
    private final ByteBuffer input = ByteBuffer.allocate(4096).flip();
    private final StringBuilder output = new StringBuilder();
    private final String ownerPrefix;
    private int commands;
    private long sections;

    PlainSocket(String address) throws IOException {
        int colon = address.lastIndexOf(':');
        int port = Integer.parseInt(address.substring(colon + 1));
        channel = SocketChannel.open(new InetSocketAddress(address.substring(0, colon), port));
        channel.socket().setTcpNoDelay(true);
        ownerPrefix = Integer.toString(channel.socket().getLocalPort()).concat(".");
    }

    void increment(String session, String lock, String counter) throws IOException {
        String owner = ownerPrefix.concat(Long.toString(++sections));
        String token =
                add("LOCK.ACQUIRE", lock, owner, "SESSION", session, "BLOCK", "0").exchange();
        long value = Long.parseLong(add("LOCK.GUARD", lock, token, "GET", counter).exchange());
        add("MULTI").add("LOCK.GUARD", lock, token, "SET", counter, Long.toString(value + 1));
        add("LOCK.RELEASE", lock, token).add("EXEC").exchange();
    }

    PlainSocket add(String... command) {
        commands++;
        output.append('*').append(command.length).append("\r\n");
        for (String it : command) {
            output.append('$').append(it.length()).append("\r\n").append(it).append("\r\n");
        }
        return this;
    }

    /** Sends the added commands in one write, and returns the last reply. */
    String exchange() throws IOException {
        channel.write(ByteBuffer.wrap(output.toString().getBytes(StandardCharsets.ISO_8859_1)));
        output.setLength(0);
        String reply = null;
        for (; commands > 0; commands--) {
            reply = read();
        }
        return reply;
    }

    /** Returns "0" for nil, and the last element of an array. No value has a line end. */
    private String read() throws IOException {
        byte type = next();
        String reply = readLine();
        if (type == '-') {
            throw new IOException(reply);
        } else if (reply.equals("-1")) {
            return "0";
        } else if (type == '$') {
            return readLine();
        }
        for (int count = type == '*' ? Integer.parseInt(reply) : 0; count > 0; count--) {
            reply = read();
        }
        return reply;
    }

    private String readLine() throws IOException {
        StringBuilder line = new StringBuilder();
        for (byte it; (it = next()) != '\r'; ) {
            line.append((char) it);
        }
        next();
        return line.toString();
    }

    private byte next() throws IOException {
        if (!input.hasRemaining()) {
            if (channel.read(input.clear()) < 0) {
                throw new EOFException("the node has closed the connection");
            }
            input.flip();
        }
        return input.get();
    }
}

package warlock;

import java.io.BufferedInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.channels.SocketChannel;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;

/** Speaks RESP2, for one thread at a time. It uses a channel, so an interrupt ends a wait. */
final class Connection implements AutoCloseable {
    static final List<String> HELLO = List.of("HELLO", "2", "IDENTIFY", "warlock-java");

    /** An empty send buffer has room for so many bytes, so writing them cannot block. */
    private static final int PIECE_BYTES = 8 << 10;

    final Node node;
    final InetSocketAddress target;
    final Logins.Login login;
    /** The latest failure of the address before this connection. */
    final long failureBefore;
    Moment greeted = Moment.now();

    private final SocketChannel channel = SocketChannel.open();
    private Socket socket = channel.socket();
    private InputStream input;
    private int patience;

    Connection(Node node, InetSocketAddress target, Logins.Login login, long failureBefore)
            throws IOException {
        this.node = node;
        this.target = target;
        this.login = login;
        this.failureBefore = failureBefore;
    }

    /** Connects and logs in. Returns the reply to HELLO. */
    Reply open(String name, int silence) throws IOException {
        socket.setTcpNoDelay(true);
        socket.setKeepAlive(true);
        socket.connect(target, silence);
        try {
            if (login.tls() != null) {
                SSLSocket tls = (SSLSocket) login.tls().getSocketFactory()
                        .createSocket(socket, node.host(), node.port(), true);
                SSLParameters parameters = tls.getSSLParameters();
                parameters.setEndpointIdentificationAlgorithm("HTTPS");
                tls.setSSLParameters(parameters);
                socket = tls;
            }
            allow(silence);
            input = new BufferedInputStream(socket.getInputStream());
            return logIn(name);
        } catch (ProtocolException error) {
            throw new RejectedException(node + ": " + error.getMessage(), error);
        } catch (SSLException error) {
            if (error.getCause() instanceof IOException cause && !(cause instanceof SSLException)) {
                throw cause;
            } else if (String.valueOf(error.getMessage()).contains("access_denied")) {
                // A node that has just started gets its certificate in a moment.
                throw new IOException(
                        "it has no certificate yet; check that the cluster has TLS", error);
            }
            throw new RejectedException("TLS with " + node + " fails; check that the cluster has "
                    + "TLS, the CA, and the client certificate: " + error.getMessage(), error);
        }
    }

    /** Sets the silence that is a failure. */
    void allow(int silence) throws IOException {
        patience = silence;
        socket.setSoTimeout(silence);
    }

    /**
     * Sends the commands in one piece. Returns the first error among the replies, which in a
     * transaction is the cause of the others, or else the last reply.
     */
    Reply exchange(List<List<String>> commands) throws IOException {
        StringBuilder output = new StringBuilder(512);
        for (List<String> command : commands) {
            output.append('*').append(command.size()).append("\r\n");
            for (String word : command) {
                output.append('$').append(word.length()).append("\r\n").append(word).append("\r\n");
            }
        }
        send(Words.bytes(output.toString()));
        Reply result = Reply.NIL;
        for (int count = 0; count < commands.size(); count++) {
            Reply reply = Reply.read(input, 0);
            result = result.isError() ? result : reply;
        }
        return result;
    }

    /** The next message, or nil if none begins within the allowed silence. */
    Reply poll() throws IOException {
        try {
            input.mark(1);
            input.read();
            input.reset();
        } catch (SocketTimeoutException silence) {
            return Reply.NIL;
        }
        return Reply.read(input, 0);
    }

    /** It says no goodbye in TLS, which could block. */
    @Override
    public void close() {
        try {
            channel.close();
        } catch (IOException error) {
            // The descriptor is free all the same.
        }
    }

    private Reply logIn(String name) throws IOException {
        List<String> greeting = new ArrayList<>(HELLO);
        greeting.addAll(List.of("SETNAME", name));
        String user = Words.encode(login.user());
        if (!login.password().isEmpty() || !user.isEmpty() && !login.hasKey()) {
            String password = Words.encode(login.password());
            greeting.addAll(List.of("AUTH", user.isEmpty() ? "default" : user, password));
        }
        Reply hello = exchange(List.of(greeting));
        if (hello.isError(Reply.DENIALS)) {
            String reason = hello.isError("NOAUTH") ? "it needs credentials" : hello.text();
            throw new RejectedException(node + ": " + reason, new ServerException(hello.text()));
        } else if (hello.isError("ERR Syntax", "ERR unknown")) {
            throw new RejectedException(node + " is not a node of Warlock", null);
        }
        if (!hello.isError() && !user.isEmpty() && !user.equals(hello.field("user").word())) {
            throw new RejectedException("the client certificate does not log in the user: check "
                    + "that the user is on, and that tls-auth-clients-user is CN", null);
        }
        return hello;
    }

    /** A socket has no timeout for writes, so a thread closes it if a long one is stuck. */
    private void send(byte[] bytes) throws IOException {
        OutputStream output = socket.getOutputStream();
        if (bytes.length <= PIECE_BYTES) {
            output.write(bytes);
            return;
        }
        int pieces = (bytes.length - 1) / PIECE_BYTES + 1;
        Semaphore written = new Semaphore(0);
        int silence = patience;
        Thread guard = Signal.startDaemon("write", () -> {
            try {
                for (int piece = 0; piece < pieces; piece++) {
                    if (!written.tryAcquire(silence, TimeUnit.MILLISECONDS)) {
                        close();
                        return;
                    }
                }
            } catch (InterruptedException done) {
                // The write has ended.
            }
        });
        try {
            for (int start = 0; start < bytes.length; start += PIECE_BYTES) {
                output.write(bytes, start, Math.min(PIECE_BYTES, bytes.length - start));
                written.release();
            }
        } finally {
            guard.interrupt();
        }
    }
}

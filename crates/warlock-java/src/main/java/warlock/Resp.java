package warlock;

import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;

/** Encodes commands, and decodes the replies of one connection from pieces of any size. */
final class Resp {
    private static final int LINE_BYTES_MAX = 64 << 10;
    private static final int BULK_BYTES_MAX = 512 << 20;
    private static final int NESTING_MAX = 1024;

    /** An array, set, map or push that is not complete yet. */
    private record Aggregate(char type, long size, List<Reply> elements) {}

    private final Deque<Aggregate> open = new ArrayDeque<>();
    /** The incomplete line or bulk string. */
    private StringBuilder partial = new StringBuilder();
    /** The bytes that the bulk string still lacks, with its line end; 0 while a line is read. */
    private int missing;

    static ByteBuffer encode(List<List<String>> commands) {
        StringBuilder output = new StringBuilder(256);
        for (List<String> command : commands) {
            output.append('*').append(command.size()).append("\r\n");
            for (String it : command) {
                output.append('$').append(it.length()).append("\r\n").append(it).append("\r\n");
            }
        }
        return ByteBuffer.wrap(Arguments.bytes(output.toString()));
    }

    /** The next reply, or null once the input is used up. */
    Reply decode(ByteBuffer input) throws ProtocolException {
        while (input.hasRemaining()) {
            Reply reply = missing > 0 ? readBulk(input) : readLine(input);
            while (reply != null) {
                Aggregate parent = open.peek();
                if (parent == null) {
                    return reply;
                }
                parent.elements.add(reply);
                reply = parent.elements.size() < parent.size ? null : new Reply(
                        open.pop().type, null, Collections.unmodifiableList(parent.elements));
            }
        }
        return null;
    }

    private Reply readBulk(ByteBuffer input) {
        int count = Math.min(missing, input.remaining());
        partial.append(
                new String(input.array(), input.position(), count, StandardCharsets.ISO_8859_1));
        input.position(input.position() + count);
        missing -= count;
        return missing > 0 ? null : new Reply('$', take(0), null);
    }

    private Reply readLine(ByteBuffer input) throws ProtocolException {
        while (input.hasRemaining()) {
            char next = (char) (input.get() & 0xff);
            char type = partial.append(next).charAt(0);
            if ("+-:$*_,#%~>".indexOf(type) < 0 || partial.length() > LINE_BYTES_MAX) {
                throw violation();
            } else if (next == '\n' && partial.charAt(partial.length() - 2) == '\r') {
                return parse(type, take(1));
            }
        }
        return null;
    }

    /** Parses a line. Returns null for the header of a reply whose content follows. */
    private Reply parse(char type, String line) throws ProtocolException {
        if (type == '_') {
            return Reply.NIL;
        } else if ("+-,#".indexOf(type) >= 0) {
            return new Reply(type, line, null);
        }
        long number;
        try {
            number = Long.parseLong(line);
        } catch (NumberFormatException error) {
            throw violation();
        }
        if (type == ':') {
            return new Reply(type, line, null);
        } else if (number < 0) {
            return Reply.NIL;
        } else if (number > BULK_BYTES_MAX || type != '$' && open.size() >= NESTING_MAX) {
            throw violation();
        } else if (type == '$') {
            missing = (int) number + 2;
        } else if (number == 0) {
            return new Reply(type, null, List.of());
        } else {
            open.push(new Aggregate(type, type == '%' ? 2 * number : number, new ArrayList<>()));
        }
        return null;
    }

    /** Removes what was read, and returns it without the line end. */
    private String take(int start) {
        String text = partial.substring(start, partial.length() - 2);
        if (partial.length() > LINE_BYTES_MAX) {
            partial = new StringBuilder();
        }
        partial.setLength(0);
        return text;
    }

    private static ProtocolException violation() {
        return new ProtocolException("it does not speak the Redis protocol: use the client port");
    }
}

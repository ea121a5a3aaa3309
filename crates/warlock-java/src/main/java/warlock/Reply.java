package warlock;

import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.stream.Stream;

/** The result of a command. */
public final class Reply {
    static final String[] DENIALS = {"NOAUTH", "WRONGPASS", "NOPERM", "DENIED"};
    static final Reply NIL = new Reply(':', null, null);

    private static final int LINE_BYTES_MAX = 64 << 10;
    private static final int BULK_BYTES_MAX = 512 << 20;
    private static final int NESTING_MAX = 1024;

    private final int kind;
    private final String word;
    private final List<Reply> elements;

    private Reply(int kind, String word, List<Reply> elements) {
        this.kind = kind;
        this.word = word;
        this.elements = elements;
    }

    /** Reads one reply in RESP2. */
    static Reply read(InputStream input, int depth) throws IOException {
        int kind = next(input);
        if ("+-:$*".indexOf(kind) < 0 || depth > NESTING_MAX) {
            throw violation();
        }
        String line = readLine(input);
        if (kind == '+' || kind == '-') {
            return new Reply(kind, line, null);
        }
        long number;
        try {
            number = Long.parseLong(line);
        } catch (NumberFormatException error) {
            throw violation();
        }
        if (kind == ':') {
            return new Reply(kind, line, null);
        } else if (number < 0) {
            return NIL;
        } else if (number > BULK_BYTES_MAX) {
            throw violation();
        } else if (kind == '$') {
            // If the input ends early, the line end is missing too.
            String word = Words.of(input.readNBytes((int) number));
            readLine(input);
            return new Reply(kind, word, null);
        }
        List<Reply> elements = new ArrayList<>();
        while (elements.size() < number) {
            elements.add(read(input, depth + 1));
        }
        return new Reply(kind, null, Collections.unmodifiableList(elements));
    }

    /** Whether there is no value, as for a missing key. */
    public boolean isNil() {
        return this == NIL;
    }

    /** A string, read as UTF-8, or a number in decimal. Null for nil and for an array. */
    public String text() {
        return word == null ? null : Words.decode(word);
    }

    /** The bytes of a string. Null for nil and for an array. */
    public byte[] bytes() {
        return word == null ? null : Words.bytes(word);
    }

    /**
     * A number, or the number in a string. Nil counts as 0, as it does for INCR.
     *
     * @throws NumberFormatException for any other reply
     */
    public long toLong() {
        return isNil() ? 0 : Long.parseLong(word);
    }

    /** The elements of an array, and none for other replies. A map has keys and values in turn. */
    public List<Reply> list() {
        return elements == null ? List.of() : elements;
    }

    @Override
    public String toString() {
        return elements == null ? String.valueOf(text()) : elements.toString();
    }

    /** Empty for nil and for an array. */
    String word() {
        return word == null ? "" : word;
    }

    /** 0 for anything but a number. */
    long integer() {
        return kind == ':' ? toLong() : 0;
    }

    Reply field(String name) {
        for (int index = 0; index + 1 < list().size(); index += 2) {
            if (name.equals(elements.get(index).word)) {
                return elements.get(index + 1);
            }
        }
        return NIL;
    }

    /** Whether this is an error, and one that begins in one of these ways if any are given. */
    boolean isError(String... starts) {
        return kind == '-' && (starts.length == 0 || Stream.of(starts).anyMatch(word::startsWith));
    }

    Reply checked() {
        if (isError()) {
            throw new ServerException(text());
        }
        return this;
    }

    private static String readLine(InputStream input) throws IOException {
        StringBuilder line = new StringBuilder();
        for (int it = next(input); it != '\r'; it = next(input)) {
            if (line.append((char) it).length() > LINE_BYTES_MAX) {
                throw violation();
            }
        }
        next(input);
        return line.toString();
    }

    private static int next(InputStream input) throws IOException {
        int it = input.read();
        if (it < 0) {
            throw new EOFException("it closed the connection");
        }
        return it;
    }

    private static ProtocolException violation() {
        return new ProtocolException("it does not speak the Redis protocol: use the client port");
    }
}

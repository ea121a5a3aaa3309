package warlock;

import java.util.List;

/** The result of a command. */
public final class Reply {
    static final String[] DENIALS = {"NOAUTH", "WRONGPASS", "NOPERM", "DENIED"};
    static final Reply NIL = new Reply('_', null, null);

    /** The first byte of the reply in RESP. */
    private final char type;
    private final String value;
    private final List<Reply> elements;

    Reply(char type, String value, List<Reply> elements) {
        this.type = type;
        this.value = value;
        this.elements = elements;
    }

    /** Whether there is no value, as for a missing key. */
    public boolean isNil() {
        return this == NIL;
    }

    /** A string, read as UTF-8, or a number in decimal. Null for nil and for an array. */
    public String text() {
        return value == null ? null : Arguments.decode(value);
    }

    /** The bytes of a string. Null for nil and for an array. */
    public byte[] bytes() {
        return value == null ? null : Arguments.bytes(value);
    }

    /**
     * A number, or the number in a string. Nil counts as 0, as it does for INCR.
     *
     * @throws NumberFormatException for any other reply
     */
    public long toLong() {
        return isNil() ? 0 : Long.parseLong(value);
    }

    /** The elements of an array, and none for other replies. A map has keys and values in turn. */
    public List<Reply> list() {
        return elements == null ? List.of() : elements;
    }

    @Override
    public String toString() {
        return elements == null ? String.valueOf(text()) : elements.toString();
    }

    /** The value with one character for each byte. Empty for nil and for an array. */
    String raw() {
        return value == null ? "" : value;
    }

    /** 0 for anything but a number. */
    long integer() {
        return type == ':' ? toLong() : 0;
    }

    /** The element at this index, or nil if it is missing. */
    Reply at(int index) {
        return index >= 0 && index < list().size() ? elements.get(index) : NIL;
    }

    /** The field of a map with this name, or nil if it is missing. */
    Reply field(String name) {
        for (int index = 0; index < list().size(); index += 2) {
            if (name.equals(elements.get(index).value)) {
                return at(index + 1);
            }
        }
        return NIL;
    }

    boolean isPush() {
        return type == '>';
    }

    boolean isError() {
        return type == '-';
    }

    /** Whether this is an error with one of the codes. */
    boolean hasCode(String... codes) {
        return isError() && List.of(codes).contains(value.split(" ", 2)[0]);
    }

    Reply checked() {
        if (isError()) {
            throw new ServerException(text());
        }
        return this;
    }
}

package warlock;

import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;

/**
 * The arguments of commands. Inside this package, an argument is a string with one character for
 * each byte, so binary data can be compared and looked up. A command is a list of arguments.
 */
final class Arguments {
    private static final int EXPONENT_MAX = 5000;

    private Arguments() {}

    static String encode(String text) {
        return of(text.getBytes(StandardCharsets.UTF_8));
    }

    static String decode(String argument) {
        return new String(bytes(argument), StandardCharsets.UTF_8);
    }

    static String of(byte[] bytes) {
        return new String(bytes, StandardCharsets.ISO_8859_1);
    }

    static byte[] bytes(String argument) {
        return argument.getBytes(StandardCharsets.ISO_8859_1);
    }

    /** An argument for a message, without characters that would control a log or a terminal. */
    static String quote(String argument) {
        return '"' + decode(argument).replaceAll("[\\p{C}\\p{Zl}\\p{Zp}]", "?") + '"';
    }

    /** Encodes a command of the application. */
    static List<String> command(String name, Object... arguments) {
        List<String> command = new ArrayList<>(arguments.length + 1);
        command.add(encode(name));
        for (Object argument : arguments) {
            if (argument instanceof byte[] bytes) {
                command.add(of(bytes));
            } else if (argument instanceof CharSequence) {
                command.add(encode(argument.toString()));
            } else if (argument instanceof Number number) {
                command.add(encode(digits(number)));
            } else {
                throw new IllegalArgumentException("an argument is a string, byte[] or a number, "
                        + "not " + (argument == null ? null : argument.getClass().getName()));
            }
        }
        return command;
    }

    /** Joins integers, encoded arguments and lists of encoded arguments into a command. */
    static List<String> join(Object... parts) {
        List<String> command = new ArrayList<>(parts.length + 4);
        for (Object part : parts) {
            if (part instanceof List<?> list) {
                for (Object it : list) {
                    command.add((String) it);
                }
            } else {
                command.add(part.toString());
            }
        }
        return command;
    }

    /** Checks a part of the owner of a lock. */
    static String label(String what, String label) {
        if (!label.matches("[!-~]{1,200}")) {
            throw new IllegalArgumentException(
                    what + " must be 1 to 200 printable ASCII characters without spaces");
        }
        return label;
    }

    static String lockName(String name) {
        String encoded = encode(name);
        if (encoded.isEmpty() || encoded.length() > 1024) {
            throw new IllegalArgumentException(
                    "the name of a lock has 1 to 1024 bytes, not " + encoded.length());
        }
        return encoded;
    }

    /** A number without an exponent, and a whole number without a fraction. */
    private static String digits(Number number) {
        if (number instanceof Long || number instanceof Integer) {
            return number.toString();
        }
        double value = number.doubleValue();
        boolean isBinary = number instanceof Double || number instanceof Float;
        if (isBinary && value == Math.rint(value) && Math.abs(value) < 0x1p63) {
            // toString would round the last digits of a large one.
            return Long.toString(number.longValue());
        }
        BigDecimal decimal;
        try {
            decimal = new BigDecimal(number.toString());
        } catch (NumberFormatException notFinite) {
            return number.toString();
        }
        if (Math.abs((long) decimal.scale()) > EXPONENT_MAX) {
            throw new IllegalArgumentException("the exponent of a number must be from -"
                    + EXPONENT_MAX + " to " + EXPONENT_MAX + ": pass this one as a string");
        }
        BigDecimal shortest = decimal.stripTrailingZeros();
        boolean keepsScale = number instanceof BigDecimal && shortest.scale() > 0;
        return (keepsScale ? decimal : shortest).toPlainString();
    }
}

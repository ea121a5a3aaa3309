package warlock;

import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The address of a node, as it was given or learned. */
record Node(String host, int port) {
    private static final Pattern ADDRESS =
            Pattern.compile("(?:\\[([\\w:.%]+)]|([\\w.-]+)):([1-9]\\d{0,4})");
    private static final Pattern NUMERIC =
            Pattern.compile(".*:.*|((25[0-5]|2[0-4]\\d|1?\\d?\\d)(\\.(?!$)|$)){4}");

    /** Empty for anything but host:port. */
    static Optional<Node> parse(String address) {
        Matcher parts = ADDRESS.matcher(address);
        if (!parts.matches() || Integer.parseInt(parts.group(3)) > 65_535) {
            return Optional.empty();
        }
        String host = parts.group(parts.group(1) == null ? 2 : 1);
        return Optional.of(new Node(host, Integer.parseInt(parts.group(3))));
    }

    /** Whether the host is an IP address, which needs no name server. */
    boolean isNumeric() {
        return NUMERIC.matcher(host).matches();
    }

    boolean isLoopback() {
        return host.equals("localhost") || host.equals("::1")
                || host.startsWith("127.") && isNumeric();
    }

    boolean isUnspecified() {
        return host.equals("0.0.0.0") || host.equals("::");
    }

    // The JVM takes tens of milliseconds to generate these two methods for a record.
    @Override
    public boolean equals(Object other) {
        return other instanceof Node it && host.equals(it.host) && port == it.port;
    }

    @Override
    public int hashCode() {
        return 31 * host.hashCode() + port;
    }

    @Override
    public String toString() {
        return (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
    }
}

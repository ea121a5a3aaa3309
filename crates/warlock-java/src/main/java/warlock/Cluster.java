package warlock;

import java.util.List;

/** The link that all threads of a client share for their commands, and its timeouts. */
final class Cluster {
    private static final long ATTEMPT_MAX = 2000;

    final String clientName;
    final Link link;
    /** How long a command is repeated. */
    final long timeout;
    /** How long one node may be silent. */
    final long attemptTimeout;

    Cluster(Connector connector, long ttl, long timeout) {
        this.timeout = timeout;
        clientName = connector.clientName;
        link = Link.forCommands(connector);
        // A renewal has time to try several nodes.
        long share = Math.min(ttl / 8, timeout / 4);
        attemptTimeout = Math.max(Call.ATTEMPT_MIN, Math.min(share, ATTEMPT_MAX));
    }

    /** Long enough to leave a node that hangs, and short enough to exit during an outage. */
    long closeTimeout() {
        return Math.max(2 * attemptTimeout, timeout / 4);
    }

    Deadline deadline() {
        return Deadline.after(timeout);
    }

    Call call(Deadline deadline) {
        return new Call(link, attemptTimeout, deadline);
    }

    /** The reply to one command, which may be an error. */
    Reply send(List<String> command) throws InterruptedException {
        return call(deadline()).send(command);
    }
}

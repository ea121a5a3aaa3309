package warlock;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.SocketTimeoutException;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.Semaphore;

/** The connections of a client. Each is used by one call at a time. */
final class Cluster {
    /** The cluster recognizes a late duplicate of a lock request only after this time. */
    static final int PATIENCE_MIN = 500;
    static final int CALLS_MAX = 32;

    private static final int PATIENCE_MAX = 2000;
    private static final int GREET_EVERY = 2000;

    final String name;
    final long timeout;
    final int patience;
    final Members members;
    final Semaphore turns = new Semaphore(CALLS_MAX, true);

    private final Logins logins;
    private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
    private volatile boolean isClosed;

    Cluster(String name, long ttl, long timeout, Members members, Logins logins) {
        this.name = name;
        this.timeout = timeout;
        this.members = members;
        this.logins = logins;
        // A renewal has time to try several nodes.
        long share = Math.min(ttl / 8, timeout / 4);
        patience = (int) Math.max(PATIENCE_MIN, Math.min(share, PATIENCE_MAX));
    }

    static IllegalStateException closed() {
        return new IllegalStateException("this Warlock client is closed: create a new one");
    }

    /** Long enough to leave a node that hangs, and short enough to exit during an outage. */
    long farewell() {
        return Math.max(2 * patience, timeout / 4);
    }

    /** The reply to one command, which may be an error. */
    Reply ask(String... command) throws InterruptedException {
        return new Call(this, timeout).send(List.of(command));
    }

    Connection borrow(Node node, int silence) throws IOException {
        for (Connection link = idle.pollLast(); link != null; link = idle.pollLast()) {
            try {
                if (members.leadsTo(link, node)) {
                    link.allow(silence);
                    // This finds new members, and a dead connection before a command is in doubt.
                    if (link.greeted.age() >= GREET_EVERY) {
                        link.greeted = Moment.now();
                        members.admit(link, link.exchange(List.of(Connection.HELLO)));
                    }
                    return link;
                }
            } catch (IOException | RejectedException error) {
                if (error instanceof SocketTimeoutException) {
                    discard(link);
                    throw error;
                }
            }
            link.close();
        }
        return connect(node, silence);
    }

    void giveBack(Connection link) {
        idle.addLast(link);
        if (isClosed) {
            close();
        }
    }

    /** A new connection that has logged in, at any address of the node's name. */
    Connection connect(Node node, int silence) throws IOException {
        Exception worst = null;
        for (InetSocketAddress target : members.targets(node)) {
            var link = new Connection(node, target, logins.current(), members.lastFailure(target));
            try {
                members.admit(link, link.open(name, silence));
                return link;
            } catch (IOException | RejectedException error) {
                discard(link);
                // A node that may still answer counts most, and an address without a node least.
                boolean isRejected = worst instanceof RejectedException;
                if (worst == null || Call.isDown(worst) || isRejected && !Call.isDown(error)) {
                    worst = error;
                }
            }
        }
        if (worst instanceof RejectedException rejection) {
            throw rejection;
        }
        throw (IOException) worst;
    }

    /** Closes a connection that has failed, and blames its address unless the caller gave up. */
    void discard(Connection link) {
        link.close();
        if (!Thread.currentThread().isInterrupted()) {
            members.suspect(link.target);
        }
    }

    void checkOpen() {
        if (isClosed) {
            throw closed();
        }
    }

    /** Closes the idle connections, and the others when their calls end. */
    void close() {
        isClosed = true;
        for (Connection link = idle.pollLast(); link != null; link = idle.pollLast()) {
            link.close();
        }
    }
}

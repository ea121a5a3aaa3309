package warlock;

import java.io.IOException;
import java.net.ConnectException;
import java.net.NoRouteToHostException;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.function.Predicate;
import warlock.Members.Target;

/** Keeps one connection to the cluster, and moves it to the next address after a failure. */
final class Link {
    /** The idle time after which a connection is checked before a command is sent on it. */
    private static final long IDLE_CHECK = 100;
    /** How often a connection in use requests the list of members again. */
    private static final long DISCOVERY_INTERVAL = 30_000;

    /** Called for a node that hangs, so that the client's other link can leave it too. */
    volatile Consumer<Target> onSilence = target -> {};

    private final Connector connector;
    private final Members members;
    private final int protocol;
    private final Consumer<Reply> pushes;
    private final ReentrantLock connecting = new ReentrantLock();
    private volatile Connection current;
    private volatile Deadline nextDiscovery;
    private volatile boolean isClosed;

    // The monitor guards these fields.
    /** The last failure of each target, since a command was last answered. */
    private final Map<Target, Exception> failures = new HashMap<>();
    private Target preferred;

    private Link(Connector connector, int protocol, Consumer<Reply> pushes) {
        this.connector = connector;
        this.protocol = protocol;
        this.pushes = pushes;
        members = connector.members;
    }

    /** The link for commands speaks RESP2, whose forms of replies the application sees. */
    static Link forCommands(Connector connector) {
        return new Link(connector, 2, push -> {});
    }

    /** A link for a session's stream, which begins at the node that serves this link. */
    synchronized Link forStream(Consumer<Reply> listener) {
        Link link = new Link(connector, 3, listener);
        link.preferred = preferred;
        return link;
    }

    static IllegalStateException closed() {
        return new IllegalStateException("this Warlock client is closed: create a new one");
    }

    /** The connection if it is open, or else null. */
    Connection current() {
        Connection connection = current;
        return connection != null && connection.isUsable() ? connection : null;
    }

    /** The open connection, or a new one to the next address. Null if that attempt fails. */
    Connection connect(long timeout) throws InterruptedException {
        Connection connection = current();
        if (connection != null && connection.idleTime() >= IDLE_CHECK) {
            connection.receive(0);
        }
        if (connection != null && connection.isUsable()) {
            return connection;
        } else if (!connecting.tryLock(timeout, TimeUnit.MILLISECONDS)) {
            return null;
        }
        try {
            return current() == null ? open(timeout) : current();
        } finally {
            connecting.unlock();
        }
    }

    /** Now and then, a HELLO goes with the commands, to learn of new members. */
    List<Reply> exchange(Connection connection, List<List<String>> commands, long timeout)
            throws IOException, InterruptedException {
        if (!nextDiscovery.hasPassed()) {
            return connection.exchange(commands, timeout);
        }
        nextDiscovery = Deadline.after(DISCOVERY_INTERVAL);
        List<List<String>> all = new ArrayList<>(commands);
        all.add(Connector.hello(protocol));
        List<Reply> replies = connection.exchange(all, timeout);
        try {
            connector.admit(connection.target.node(), replies.get(commands.size()));
        } catch (IOException | RejectedException error) {
            fail(connection, error);
        }
        return replies.subList(0, commands.size());
    }

    synchronized void succeed() {
        if (!failures.isEmpty()) {
            failures.clear();
        }
    }

    void fail(Connection connection, Exception failure) {
        if (connection == current) {
            record(connection.target, failure);
        }
        connection.retire();
        if (failure instanceof SocketTimeoutException) {
            onSilence.accept(connection.target);
        }
    }

    /** Leaves a node that the other link has found silent. */
    void avoid(Target target) {
        Connection connection = current();
        if (connection != null && connection.target.equals(target)) {
            record(target, new SocketTimeoutException("no answer on the session's connection"));
            connection.retire();
        }
    }

    int targetCount() {
        return members.targets().size();
    }

    /** Whether some nodes have failed in this way, and the others are down. */
    synchronized boolean haveAllFailed(Predicate<Exception> test) {
        List<Exception> running = failures.values().stream().filter(it -> !isDown(it)).toList();
        return !running.isEmpty() && running.stream().allMatch(test);
    }

    /** Why no node serves. */
    synchronized WarlockException error() {
        boolean isRejected = haveAllFailed(RejectedException.class::isInstance);
        for (Exception failure : failures.values()) {
            if (isRejected && failure instanceof RejectedException rejection) {
                return new RejectedException(rejection.getMessage(), rejection.getCause());
            }
        }
        return new UnavailableException(describeFailures());
    }

    synchronized String describeFailures() {
        List<String> reasons = new ArrayList<>();
        failures.forEach((target, failure) -> reasons.add(failure instanceof RejectedException
                ? failure.getMessage()
                : target.node() + ": " + Objects.toString(failure.getMessage(), "failed")));
        reasons.sort(null);
        return reasons.isEmpty()
                ? members.current(preferred).node() + ": no answer" : String.join("; ", reasons);
    }

    void checkOpen() {
        if (isClosed) {
            throw closed();
        }
    }

    void close() {
        isClosed = true;
        Connection connection = current;
        if (connection != null) {
            connection.close(closed());
        }
    }

    private Connection open(long timeout) throws InterruptedException {
        checkOpen();
        Target target;
        synchronized (this) {
            target = preferred = members.current(preferred);
        }
        try {
            target = members.resolve(target);
            synchronized (this) {
                preferred = target;
            }
            Connection connection = connector.open(target, protocol, pushes, timeout);
            nextDiscovery = Deadline.after(DISCOVERY_INTERVAL);
            current = connection;
            if (isClosed) {
                close();
            }
            return current();
        } catch (IOException | RejectedException failure) {
            record(target, failure);
            return null;
        }
    }

    private synchronized void record(Target target, Exception failure) {
        failures.keySet().retainAll(members.targets());
        failures.put(target, failure);
        if (target.equals(preferred)) {
            preferred = members.after(target);
        }
    }

    private static boolean isDown(Exception failure) {
        return failure instanceof ConnectException || failure instanceof NoRouteToHostException
                || failure instanceof UnknownHostException;
    }
}

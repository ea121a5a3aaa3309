package warlock;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;

/**
 * Takes fair, fenced locks on a Warlock cluster. It renews them, keeps them through failovers, and
 * reports their loss. Create one for a program. Its threads exclude each other like processes.
 */
public final class Warlock implements AutoCloseable {
    final long ttl;
    final Cluster cluster;
    final Serials serials;
    final Holders holders = new Holders();
    /** The application's hook, or null if it has none. */
    final Hook hook;
    final CountDownLatch closing = new CountDownLatch(1);
    /** The time after which a session that holds nothing ends, and its threads with it. */
    volatile long idleMax = 60_000;

    private final ReentrantLock opening = new ReentrantLock();
    /** Also guards the start of a session against the closing of the client. */
    private final List<Thread> threads = new ArrayList<>();
    private volatile Session current;
    /** The names of the commands that only read. The first session fetches them. */
    private volatile Set<String> readCommands;

    Warlock(Cluster cluster, long ttl, Hook hook) {
        this.cluster = cluster;
        this.ttl = ttl;
        this.hook = hook;
        serials = new Serials(cluster);
    }

    /** Begins the settings of a client. Each address is {@code host:port}. */
    public static Builder builder(String... addresses) {
        return new Builder(addresses);
    }

    /** Describes an exclusive lock. Nothing is sent yet. */
    public LockRequest lock(String name) {
        List<String> names = List.of(Arguments.lockName(name));
        return new LockRequest(this, names, List.of(), cluster.clientName, Deadline.UNLIMITED,
                List.of(), false, 0);
    }

    /** Runs work unless it has succeeded within the period. See {@link LockRequest#once}. */
    public <E extends Exception> boolean once(
            String name, Duration period, Work<Section, ?, E> work) throws E, InterruptedException {
        return lock(name).once(period, work);
    }

    /**
     * Executes a data command or a script without a lock. A read is repeated until a node answers,
     * and a write is executed exactly once. An argument is a string, a {@code byte[]} or a number.
     * A blocking command, such as BLPOP, does not wait: it returns as if its timeout had passed.
     */
    public Reply execute(String command, Object... arguments) throws InterruptedException {
        List<String> words = Arguments.command(command, arguments);
        Deadline deadline = cluster.deadline();
        Session session = session(false, deadline);
        // XREAD is the only read that can wait, and no command waits inside a call.
        boolean mayBlock = command.equalsIgnoreCase("XREAD")
                && words.stream().anyMatch("BLOCK"::equalsIgnoreCase);
        if (isRead(words) && !mayBlock) {
            serials.settle(deadline);
            return cluster.call(deadline).send(words).checked();
        }
        Reply reply = serials.execute(session, words);
        if (reply.hasCode("NOSESSION") && !session.isAlive()) {
            // The session had ended, and the command was not executed.
            reply = serials.execute(session(false, cluster.deadline()), words);
        }
        return reply.checked();
    }

    /**
     * The session that carries the client's locks. It now stays open until the client is closed.
     * After its loss, the next call opens another.
     */
    public Session session() throws InterruptedException {
        return session(true, cluster.deadline());
    }

    /** Who leads an election now. See {@link LockRequest#candidate}. */
    public Optional<Leader> leader(String election) throws InterruptedException {
        Reply holder = holderOf(Arguments.lockName(election), cluster.deadline());
        if (holder.isNil()) {
            return Optional.empty();
        }
        String candidate = holder.field("owner").text().replaceFirst("#[^#]*$", "");
        return Optional.of(new Leader(candidate, holder.field("token").integer()));
    }

    /** Follows an election. */
    public Observer observe(String election) {
        return new Observer(this, election);
    }

    /**
     * Ends all locks, waits and session keys, and then the client's threads. If no node answers,
     * the locks end with the TTL. A hook gets a second for its remaining events.
     */
    @Override
    public void close() {
        List<Thread> running;
        synchronized (threads) {
            closing.countDown();
            if (current != null) {
                current.end("shutdown", "the client was closed");
            }
            running = List.copyOf(threads);
        }
        boolean isInterrupted = Thread.interrupted();
        try {
            Deadline deadline = Deadline.after(2 * cluster.closeTimeout());
            for (Thread thread : running) {
                thread.join(deadline.remaining() + 1);
            }
            if (hook != null) {
                hook.flush();
            }
        } catch (InterruptedException error) {
            isInterrupted = true;
        } finally {
            cluster.link.close();
            if (isInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Whether the cluster knows the command as one that only reads. */
    boolean isRead(List<String> command) {
        return readCommands.contains(command.get(0).toUpperCase(Locale.ROOT));
    }

    /** The oldest holder of a lock, or nil. */
    Reply holderOf(String name, Deadline deadline) throws InterruptedException {
        List<String> query = List.of("LOCK.QUEUE", name, "LIMIT", "0", "1");
        return cluster.call(deadline).send(query).checked().field("holders").at(0);
    }

    Session session(boolean keep, Deadline deadline) throws InterruptedException {
        for (boolean isFirst = true; closing.getCount() > 0; isFirst = false) {
            Session session = current;
            if (session != null && session.use(keep)) {
                return session;
            } else if (!isFirst && deadline.hasPassed()
                    || !opening.tryLock(deadline.remaining(), TimeUnit.MILLISECONDS)) {
                throw new UnavailableException(cluster.link.describeFailures());
            }
            try {
                if (current == session) {
                    open(deadline);
                }
            } finally {
                opening.unlock();
            }
        }
        throw Link.closed();
    }

    /** Opens a session. A session that fails to start holds nothing, and ends by itself. */
    private void open(Deadline deadline) throws InterruptedException {
        List<String> open = Arguments.join("SESSION.OPEN", ttl, "NAME", cluster.clientName);
        List<Reply> replies = cluster.call(deadline).sendAll(readCommands == null
                ? List.of(open, List.of("LOCK.READCOMMANDS")) : List.of(open));
        long id = replies.get(0).checked().integer();
        if (readCommands == null) {
            Set<String> names = new HashSet<>();
            for (Reply name : replies.get(1).checked().list()) {
                names.add(name.raw().toUpperCase(Locale.ROOT));
            }
            readCommands = names;
        }
        Session session = new Session(this, id);
        try {
            session.stream.renew(deadline);
            synchronized (threads) {
                if (closing.getCount() > 0) {
                    threads.removeIf(it -> !it.isAlive());
                    threads.addAll(session.start());
                    current = session;
                }
            }
        } finally {
            if (current != session) {
                session.stream.close();
            }
        }
    }

    /** The settings of a client. */
    public static final class Builder {
        private final List<Node> nodes = new ArrayList<>();
        private long ttl = 10_000;
        private long timeout = 10_000;
        private String name;
        private Path credentials;
        private String user = "";
        private String password = "";
        private SSLContext tls;
        private boolean discovers = true;
        private Consumer<LockEvent> listener;

        private Builder(String... addresses) {
            for (String address : addresses) {
                // The address is not quoted, because a URL may hold a password.
                Optional<Node> node = Node.parse(address);
                if (node.isEmpty()) {
                    throw new IllegalArgumentException(
                            "an address is HOST:PORT, with an IPv6 host in brackets");
                }
                nodes.add(node.get());
            }
            if (nodes.isEmpty()) {
                throw new IllegalArgumentException("give the address of at least one node");
            }
        }

        /** How long others wait for the locks of a process that has died. The default is 10 s. */
        public Builder ttl(Duration value) {
            ttl = milliseconds("the TTL", value);
            return this;
        }

        /** How long a command is repeated while no node serves. The default is 10 s. */
        public Builder timeout(Duration value) {
            timeout = milliseconds("the timeout", value);
            return this;
        }

        /** What operators see of this client. The default is {@code host:pid}. */
        public Builder name(String value) {
            name = Arguments.label("the name of a client", value);
            return this;
        }

        /** Takes the login and TLS from a file, which is read again for each connection. */
        public Builder credentials(Path file) {
            if (file.toString().isEmpty()) {
                throw new IllegalArgumentException("the path of the credentials file is empty");
            }
            credentials = file;
            return this;
        }

        /** The user and the password, in place of those in a credentials file. */
        public Builder login(String newUser, String newPassword) {
            user = Objects.requireNonNull(newUser);
            password = Objects.requireNonNull(newPassword);
            return this;
        }

        /** Turns TLS on, in place of the settings in a credentials file. */
        public Builder tls(SSLContext context) {
            tls = Objects.requireNonNull(context);
            return this;
        }

        /** Whether to learn the other nodes, as by default. Turn that off behind a proxy. */
        public Builder discover(boolean value) {
            discovers = value;
            return this;
        }

        /**
         * Reports each grant, release and loss. One thread calls the hook, in the order of the
         * events, so a slow hook delays only later events. An exception is logged.
         */
        public Builder onEvent(Consumer<LockEvent> hook) {
            listener = Objects.requireNonNull(hook);
            return this;
        }

        /** Returns once a node has accepted the login. */
        public Warlock connect() throws InterruptedException {
            Logins logins = new Logins(credentials, new Login(user, password, tls, false, false));
            Members members = new Members(List.copyOf(nodes), discovers);
            String label = name != null ? name
                    : String.join(":", host(), Long.toString(ProcessHandle.current().pid()));
            Cluster cluster = new Cluster(new Connector(label, members, logins), ttl, timeout);
            try {
                cluster.call(cluster.deadline()).sendAll(List.of());
            } catch (InterruptedException | RuntimeException error) {
                cluster.link.close();
                throw error;
            }
            return new Warlock(cluster, ttl, listener == null ? null : new Hook(listener));
        }

        private static long milliseconds(String what, Duration value) {
            long milliseconds = Deadline.milliseconds(value);
            if (milliseconds < 100 || milliseconds > Duration.ofDays(1).toMillis()) {
                throw new IllegalArgumentException(what + " must be from 100 ms to 24 h: " + value);
            }
            return milliseconds;
        }

        private static String host() {
            String host;
            try {
                // The portable way asks the resolver, which may be slow or fail.
                Path file = Path.of("/proc/sys/kernel/hostname");
                host = Files.exists(file)
                        ? Files.readString(file) : InetAddress.getLocalHost().getHostName();
            } catch (IOException error) {
                host = "unknown";
            }
            host = host.replaceAll("[^!-~]", "");
            return host.substring(0, Math.min(host.length(), 64));
        }
    }
}

package warlock;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import javax.net.ssl.SSLContext;

/**
 * Takes fair, fenced locks on a Warlock cluster. It renews them, keeps them through failovers, and
 * reports their loss. Create one for a program. Its threads exclude each other like processes.
 */
public final class Warlock implements AutoCloseable {
    final long ttl;
    final Cluster cluster;
    final Lanes lanes;
    final CountDownLatch closing = new CountDownLatch(1);
    /** The time after which a session that holds nothing ends, and its threads with it. */
    volatile long idleMax = 60_000;

    private final Semaphore opening = new Semaphore(1);
    /** Also guards the start of a session against the closing of the client. */
    private final List<Thread> threads = new ArrayList<>();
    private volatile Session current;

    Warlock(Cluster cluster, long ttl) {
        this.cluster = cluster;
        this.ttl = ttl;
        lanes = new Lanes(cluster);
    }

    /** Begins the settings of a client. Each address is {@code host:port}. */
    public static Builder builder(String... addresses) {
        return new Builder(addresses);
    }

    /** Describes an exclusive lock. Nothing is sent yet. */
    public LockRequest lock(String name) {
        List<String> names = List.of(Words.lockName(name));
        return new LockRequest(this, names, List.of(), cluster.name, Long.MAX_VALUE);
    }

    /**
     * The session that carries the client's locks. It now stays open until the client is closed.
     * After its loss, the next call opens another.
     */
    public Session session() throws InterruptedException {
        return session(true);
    }

    /** Who leads an election now. See {@link LockRequest#candidate}. */
    public Optional<Leader> leader(String election) throws InterruptedException {
        Reply holder = holderOf(Words.lockName(election), cluster.timeout);
        if (holder.isNil()) {
            return Optional.empty();
        }
        String candidate = Words.decode(holder.field("owner").word()).replaceFirst("#[^#]*$", "");
        return Optional.of(new Leader(candidate, holder.field("token").integer()));
    }

    /** Follows an election. */
    public Observer observe(String election) {
        return new Observer(this, election);
    }

    /**
     * Ends all locks, waits and session keys, and then the client's threads. If no node answers,
     * the locks end with the TTL.
     */
    @Override
    public void close() {
        List<Thread> running;
        synchronized (threads) {
            closing.countDown();
            if (current != null) {
                current.end("the client was closed");
            }
            running = List.copyOf(threads);
        }
        boolean isInterrupted = Thread.interrupted();
        try {
            for (Thread thread : running) {
                thread.join(2 * cluster.farewell());
            }
            lanes.spendIdle();
            lanes.settle(cluster.patience);
        } catch (InterruptedException error) {
            isInterrupted = true;
        } catch (WarlockException | IllegalStateException error) {
            // The lanes end with their TTL.
        } finally {
            cluster.close();
            if (isInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** The oldest holder of a lock, or nil. */
    Reply holderOf(String name, long timeout) throws InterruptedException {
        List<String> question = List.of("LOCK.QUEUE", name, "LIMIT", "0", "1");
        List<Reply> holders = new Call(cluster, timeout).send(question).checked()
                .field("holders").list();
        return holders.isEmpty() ? Reply.NIL : holders.get(0);
    }

    Session session(boolean keep) throws InterruptedException {
        Moment began = Moment.now();
        opening.acquire();
        try {
            while (closing.getCount() > 0) {
                if (current != null && current.use(keep)) {
                    return current;
                } else if (began.age() > cluster.timeout) {
                    throw new UnavailableException("no session was opened in time");
                }
                open();
            }
            throw Cluster.closed();
        } finally {
            opening.release();
        }
    }

    /** A session whose reply was lost holds nothing, and ends by itself. */
    private void open() throws InterruptedException {
        Call call = new Call(cluster, cluster.timeout);
        Reply id = call.send(List.of("SESSION.OPEN", Long.toString(ttl), "NAME", cluster.name));
        Session session = new Session(this, id.checked().word(), call.sent);
        synchronized (threads) {
            if (closing.getCount() > 0) {
                threads.removeIf(it -> !it.isAlive());
                threads.addAll(session.start());
                current = session;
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

        private Builder(String... addresses) {
            for (String address : addresses) {
                // It is not quoted, because a URL may hold a password.
                nodes.add(Node.parse(address).orElseThrow(() -> new IllegalArgumentException(
                        "an address is HOST:PORT, with an IPv6 host in brackets")));
            }
            if (nodes.isEmpty()) {
                throw new IllegalArgumentException("give the address of at least one node");
            }
        }

        /** How long others wait for the locks of a process that has died. The default is 10 s. */
        public Builder ttl(Duration value) {
            ttl = span("the TTL", value);
            return this;
        }

        /** How long a command is repeated while no node serves. The default is 10 s. */
        public Builder timeout(Duration value) {
            timeout = span("the timeout", value);
            return this;
        }

        /** What operators see of this client. The default is {@code host:pid}. */
        public Builder name(String value) {
            name = Words.label("the name of a client", value);
            return this;
        }

        /** Takes the login and TLS from a file, which is read again for each connection. */
        public Builder credentials(Path file) {
            credentials = Objects.requireNonNull(file);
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

        /** Returns once a node has accepted the login. */
        public Warlock connect() throws InterruptedException {
            Logins.Login given = new Logins.Login(user, password, tls, false, false);
            Logins logins = new Logins(credentials, given);
            Members members = new Members(List.copyOf(nodes), discovers);
            String label = name == null ? host() + ":" + ProcessHandle.current().pid() : name;
            Cluster cluster = new Cluster(label, ttl, timeout, members, logins);
            new Call(cluster, timeout).send(Connection.HELLO);
            return new Warlock(cluster, ttl);
        }

        private static long span(String what, Duration value) {
            long span = Moment.span(value);
            if (span < 100 || span > Duration.ofDays(1).toMillis()) {
                throw new IllegalArgumentException(what + " must be from 100 ms to 24 h: " + value);
            }
            return span;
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

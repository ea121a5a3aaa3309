package warlock;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.TimeUnit;

/** Keeps all locks and session keys of a client alive with one renewal. */
public final class Session {
    private static final long LOOK_EVERY = 100;
    /** Usually the session has ended before, and this is not the reason that counts. */
    private static final String STOPPED = "a thread of the session was interrupted";

    /** Guards the state of the session, of its ledger and of its locks. */
    final Object mutex = new Object();
    final Warlock client;
    final Cluster cluster;
    final String id;
    final Ledger ledger;

    private final Signal signal = new Signal();
    private final List<Thread> threads = new ArrayList<>();
    /** When the last confirmed renewal was sent. */
    private volatile Moment renewed;
    private Moment used = Moment.now();
    private boolean isKept;

    private interface Job {
        void run() throws InterruptedException;
    }

    Session(Warlock client, String id, Moment sent) {
        this.client = client;
        this.id = id;
        cluster = client.cluster;
        renewed = sent;
        ledger = new Ledger(this);
    }

    /**
     * Writes a key that is deleted when the session ends.
     *
     * @throws LockLostException if it has ended
     */
    public void set(String key, String value) throws InterruptedException {
        check();
        Reply reply = client.lanes.call(List.of(Words.command("SET", key, value, "SESSION", id)));
        if (isEndedBy(reply)) {
            check();
        }
        reply.checked();
    }

    /** Whether it lasts. This reads the clock, so it is right at once after a pause. */
    public boolean isAlive() {
        synchronized (mutex) {
            if (renewed.ageWithSleep() >= client.ttl - grace()) {
                end("the session could not be renewed in time");
            }
            return signal.outcome() == null;
        }
    }

    /** Completes with the reason when the session is lost, or the client is closed. */
    public CompletionStage<String> lost() {
        isAlive();
        return signal.stage();
    }

    /**
     * The end of the TTL that is not relied on. Half of it covers clocks of different rates, and
     * the rest is for holders to stop.
     */
    long grace() {
        return client.ttl / 10;
    }

    List<Thread> start() {
        synchronized (mutex) {
            start("renew", this::keep);
            start("watch", this::watch);
            start("listen", ledger::listen);
            start("audit", ledger::audit);
            return List.copyOf(threads);
        }
    }

    /** Delays its end for being idle, with `keep` for ever. Returns whether it lasts. */
    boolean use(boolean keep) {
        synchronized (mutex) {
            used = Moment.now();
            isKept |= keep;
            return isAlive();
        }
    }

    void end(String reason) {
        synchronized (mutex) {
            if (signal.outcome() == null) {
                signal.set(reason, true);
                ledger.requests.values().forEach(it -> it.lose(reason));
                threads.forEach(Thread::interrupt);
            }
        }
    }

    boolean isEndedBy(Reply reply) {
        boolean hasEnded = reply.isError("NOSESSION");
        if (hasEnded) {
            end("the session has expired or was closed");
        }
        return hasEnded;
    }

    private void check() {
        if (!isAlive()) {
            throw new LockLostException("the session is lost: " + signal.outcome());
        }
    }

    private void start(String name, Job job) {
        threads.add(Signal.startDaemon(name, () -> {
            try {
                job.run();
            } catch (InterruptedException | IllegalStateException ended) {
                end(STOPPED);
            }
        }));
    }

    /** Renews the session while it lasts, and then closes it. It waits for no other call. */
    private void keep() throws InterruptedException {
        try {
            while (isAlive()) {
                long left = client.ttl / 3 - renewed.ageWithSleep();
                Thread.sleep(left > 0 ? Math.min(left, LOOK_EVERY) : renew() ? 0 : client.ttl / 8);
            }
        } catch (InterruptedException ended) {
            end(STOPPED);
        }
        Thread.interrupted();
        // Holders that were told of the loss have time to stop.
        client.closing.await(grace(), TimeUnit.MILLISECONDS);
        try {
            new Call(cluster, cluster.farewell()).sendAtOnce(List.of(List.of("SESSION.CLOSE", id)));
        } catch (WarlockException error) {
            // The session ends with its TTL.
        }
    }

    private boolean renew() throws InterruptedException {
        Call call = new Call(cluster, client.ttl - grace() - renewed.age());
        try {
            Reply reply = call.sendAtOnce(List.of(List.of("SESSION.RENEW", id)));
            synchronized (mutex) {
                if (isEndedBy(reply) || reply.isError() || !isAlive()) {
                    return false;
                }
                renewed = call.sent;
                return true;
            }
        } catch (WarlockException error) {
            return false;
        }
    }

    /** Reads the clock for the holders. It never waits for the network. */
    private void watch() throws InterruptedException {
        while (isAlive()) {
            Thread.sleep(Math.min(LOOK_EVERY, grace() / 4));
            synchronized (mutex) {
                for (Lock lock : List.copyOf(ledger.requests.values())) {
                    if (lock.mustBeFreed()) {
                        ledger.retire(lock, true);
                    }
                }
                if (!isKept && ledger.requests.isEmpty() && used.age() > client.idleMax) {
                    end("the session held nothing");
                }
            }
        }
    }
}

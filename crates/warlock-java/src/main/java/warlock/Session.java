package warlock;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** Keeps all locks and session keys of a client alive with one renewal. */
public final class Session {
    /** How often a thread reads the clock, because timers stop while the machine sleeps. */
    private static final long CHECK_INTERVAL = 100;
    /** The number of characters that always fit into the 1,024 bytes of a reason. */
    private static final int REASON_MAX = 341;

    private interface Job {
        void run() throws InterruptedException;
    }

    /** Guards the state of the session and of its contenders. */
    final Object mutex = new Object();
    final Warlock client;
    final Cluster cluster;
    final long id;
    final Releaser releaser;
    final Contenders contenders;
    final SessionStream stream;

    private final Signal signal = new Signal();
    private final List<Thread> threads = new ArrayList<>();
    /** When the last confirmed renewal was sent. Nothing relies on the session before the first. */
    private volatile long renewed = Clock.now() + Deadline.UNLIMITED;
    /** The log time in the reply to that renewal. */
    private long logTime;
    private long used = Clock.steady();
    private boolean isKept;
    /** The thread that reads the clock, while it rests because nothing relies on the session. */
    private Thread resting;
    private boolean hasEnded;
    /** The first word of the reason in the history of its locks. */
    private volatile String endKind;
    /** What has ended one of the threads. */
    private volatile Throwable crash;

    Session(Warlock client, long id) {
        this.client = client;
        this.id = id;
        cluster = client.cluster;
        releaser = new Releaser(this);
        contenders = new Contenders(this, releaser);
        stream = new SessionStream(this);
    }

    /**
     * Writes a key that is deleted when the session ends.
     *
     * @throws LockLostException if it has ended
     */
    public void set(String key, String value) throws InterruptedException {
        check();
        List<String> command = Arguments.command("SET", key, value, "SESSION", id);
        Reply reply = client.serials.execute(this, command);
        if (endIfOver(reply)) {
            check();
        }
        reply.checked();
    }

    /** Whether it lasts. This reads the clock, so it is right at once after a pause. */
    public boolean isAlive() {
        synchronized (mutex) {
            if (!hasEnded && crash != null) {
                end("failure", "a thread of the session has failed: " + crash);
            } else if (!hasEnded && untilLoss() <= 0) {
                end(stream.isRefused() ? "denied" : "outage",
                        "the session could not be renewed in time: " + stream.describeFailure());
            }
            return signal.outcome() == null;
        }
    }

    /** Completes with the reason when the session is lost, or the client is closed. */
    public CompletionStage<String> lost() {
        isAlive();
        return signal.stage();
    }

    long untilRenewal() {
        return renewed + client.ttl / 3 - Clock.now();
    }

    long untilLoss() {
        return renewed + client.ttl - grace() - Clock.now();
    }

    /** A time on the own clock that is not after the log time. The caller holds the mutex. */
    long ownTime(long time) {
        return renewed + time - logTime;
    }

    /** Records a confirmed renewal. A late reply revives nothing. The caller holds the mutex. */
    void onRenewal(long sent, long time) {
        if (isAlive()) {
            renewed = sent;
            logTime = time;
        }
    }

    List<Thread> start() {
        synchronized (mutex) {
            try {
                start("renew", stream::run, stream::close);
                start("timer", this::checkTimes, () -> {});
                start("release", releaser::run, this::closeInCluster);
            } catch (Error error) {
                crash = error;
                throw error;
            }
            return List.copyOf(threads);
        }
    }

    /** Delays its end for being idle, with `keep` for ever. Returns whether it lasts. */
    boolean use(boolean keep) {
        synchronized (mutex) {
            used = Clock.steady();
            if (keep) {
                isKept = true;
                resumeChecks();
            }
            return isAlive();
        }
    }

    /**
     * Resumes the checks of the clock, as something relies on the session again. The caller holds
     * the mutex.
     */
    void resumeChecks() {
        LockSupport.unpark(resting);
        resting = null;
    }

    /** Ends the session. If memory runs out in this method, the next call completes it. */
    void end(String kind, String reason) {
        synchronized (mutex) {
            if (!hasEnded) {
                if (signal.outcome() == null) {
                    endKind = kind;
                }
                signal.announce(reason);
                contenders.loseAll(signal.outcome());
                mutex.notifyAll();
                threads.forEach(Thread::interrupt);
                hasEnded = true;
            }
        }
    }

    boolean endIfOver(Reply reply) {
        boolean isOver = reply.hasCode("NOSESSION");
        if (isOver) {
            end("outage", "the session has expired or was closed");
        }
        return isOver;
    }

    void check() {
        if (!isAlive()) {
            throw new LockLostException("the session is lost: " + signal.outcome());
        }
    }

    /**
     * The end of the TTL that is not relied on. Half of it covers clocks of different rates, and
     * the rest is for holders to stop.
     */
    private long grace() {
        return client.ttl / 10;
    }

    /** Starts a thread for a job. However the job ends, the session ends with it. */
    private void start(String name, Job job, Job cleanUp) {
        threads.add(Threads.startDaemon(name, () -> {
            try {
                job.run();
            } catch (Throwable error) {
                crash = error;
            }
            for (long pause = 0; ; pause = CHECK_INTERVAL) {
                try {
                    Thread.sleep(pause);
                    end("failure", "a thread of the session has failed: " + crash);
                    cleanUp.run();
                    return;
                } catch (Throwable error) {
                    // The end has interrupted this thread, or the heap is still full.
                }
            }
        }));
    }

    /** Reads the clock for the holders, and never waits for the network. */
    private void checkTimes() throws InterruptedException {
        while (isAlive()) {
            Thread.sleep(Math.min(CHECK_INTERVAL, grace() / 4));
            if (untilRenewal() <= 0) {
                stream.wakeUp();
            }
            long rest = 0;
            synchronized (mutex) {
                contenders.checkHolds();
                if (!isKept && contenders.size() == 0) {
                    rest = used + client.idleMax - Clock.steady();
                    resting = Thread.currentThread();
                }
                if (rest < 0) {
                    end("shutdown", "the session held nothing");
                }
            }
            Threads.park(Math.min(rest, client.ttl / 3));
        }
    }

    private void closeInCluster() throws InterruptedException {
        // Holders that were told of the loss have time to stop.
        client.closing.await(grace(), TimeUnit.MILLISECONDS);
        String reason = String.join(": ", endKind, signal.outcome());
        reason = reason.substring(0, Math.min(reason.length(), REASON_MAX));
        try {
            cluster.call(Deadline.after(cluster.closeTimeout()))
                    .send(Arguments.command("SESSION.CLOSE", id, "REASON", reason));
        } catch (WarlockException | IllegalStateException error) {
            // The session ends with its TTL.
        }
    }
}

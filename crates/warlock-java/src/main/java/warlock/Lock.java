package warlock;

import java.util.List;
import java.util.concurrent.CompletionStage;

/** One grant of a lock. The client renews it until it is closed or lost. Any thread may use it. */
public final class Lock implements AutoCloseable {
    static final String BROKEN_OFF = "its holder was ended by an exception";

    private static final String OVERDUE = "it was held for longer than maxHold";
    private static final String REVOKED =
            "it was force-released or has expired, or the user may not read its name";

    final Session session;
    /** Rings for the waiter. */
    final Bell news = new Bell();
    /** Whether the request may be missing from the queue. */
    volatile boolean mustAsk;

    private final LockRequest terms;
    private final String name;
    private final String owner;
    private final Signal signal = new Signal();
    /** The grant that the application has, or 0 while it waits. */
    private volatile long token;
    private long granted;
    private long ended;
    private Moment taken;
    private Moment stopped;
    private boolean isReleased;

    Lock(Session session, LockRequest terms, String owner) {
        this.session = session;
        this.terms = terms;
        this.owner = owner;
        name = terms.names.get(0);
    }

    /** The fencing token. A later grant has a greater one. */
    public long token() {
        return token;
    }

    /** What operators and other clients see of this holder. */
    public String owner() {
        return owner;
    }

    /** Whether it is neither lost nor released. This is right at once after a pause. */
    public boolean isHeld() {
        synchronized (session.mutex) {
            if (session.isAlive() && token != 0 && taken.ageWithSleep() >= terms.maxHold) {
                lose(OVERDUE);
            }
            return signal.outcome() == null;
        }
    }

    /**
     * Completes with the reason when the lock is lost. If it is released instead, the stage is
     * cancelled before the lock is freed, so {@code whenComplete} sees every end.
     */
    public CompletionStage<String> lost() {
        isHeld();
        return signal.stage();
    }

    /**
     * Has the cluster execute a data command or a script exactly once, and only while the token
     * holds the lock. An argument is a string, a {@code byte[]} or a number.
     *
     * @throws LockLostException if the lock is not held
     * @throws InterruptedException with an outcome that is as unknown as after an
     *     {@link OutcomeUnknownException}
     */
    public Reply execute(String command, Object... arguments) throws InterruptedException {
        return execute(Words.command(command, arguments));
    }

    /**
     * Frees the lock, also in an interrupted thread. If no node answers within the client's
     * timeout, the release goes on in the background. Further calls do nothing.
     *
     * @throws LockLostException if the lock has not lasted
     */
    @Override
    public void close() {
        if (beginRelease(Signal.RELEASED)) {
            boolean hasLasted = giveUp(session.cluster.timeout, true);
            checkNotLost();
            if (!hasLasted) {
                throw revoked();
            }
        }
    }

    Reply execute(List<String> command) throws InterruptedException {
        check();
        Reply reply;
        try {
            Lanes lanes = session.client.lanes;
            if (Words.isRead(command)) {
                lanes.settle(session.cluster.timeout).checked();
                reply = new Call(session.cluster, session.cluster.timeout).send(guard(command));
            } else {
                reply = lanes.call(List.of(guard(command)));
            }
        } catch (UnavailableException error) {
            check();
            throw error;
        }
        // A command can also be refused for another token, which is its own affair.
        if (reply.isError() && reply.isError("FENCED token " + token + " ")) {
            lose(REVOKED);
            check();
        }
        return reply.checked();
    }

    List<String> guard(List<String> command) {
        return Words.wrap(command, "LOCK.GUARD", name, Long.toString(token));
    }

    /** Tells work that still runs, before the lock is freed. False if it was released before. */
    boolean beginRelease(String outcome) {
        synchronized (session.mutex) {
            if (isReleased) {
                return false;
            }
            isReleased = true;
            isHeld();
            signal.set(outcome, false);
        }
        signal.deliver();
        return true;
    }

    /** Frees the lock or the position without an exception, and waits little for that. */
    void abandon(boolean mayBeKnown) {
        if (beginRelease(BROKEN_OFF)) {
            giveUp(session.cluster.patience, mayBeKnown);
        }
    }

    /** Ends the request, or leaves that to the session. False if the grant had ended before. */
    boolean giveUp(long timeout, boolean mayBeKnown) {
        boolean isInterrupted = Thread.interrupted();
        boolean isLeftBehind = true;
        boolean hasLasted = true;
        try {
            if (mayBeKnown && session.isAlive()) {
                long limit = isInterrupted ? session.cluster.patience : timeout;
                hasLasted = session.ledger.giveUp(claim(), limit);
            }
            isLeftBehind = false;
        } catch (InterruptedException error) {
            isInterrupted = true;
        } catch (WarlockException | IllegalStateException error) {
            // The work was done under the lock, so it must not look as if it had failed.
        } finally {
            session.ledger.retire(this, isLeftBehind);
            if (isInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
        return hasLasted;
    }

    /** Makes the grant the application's, if there is one. */
    boolean take() {
        synchronized (session.mutex) {
            if (session.isAlive()) {
                taken = Moment.now();
                token = grant();
            }
            return token != 0;
        }
    }

    void lose(String reason) {
        synchronized (session.mutex) {
            stopped = stopped == null ? Moment.now() : stopped;
            signal.set(reason, true);
            news.ring();
        }
    }

    void check() {
        if (!isHeld()) {
            throw lossFor(signal.outcome());
        }
    }

    void checkNotLost() {
        if (!signal.outcome().equals(Signal.RELEASED)) {
            throw lossFor(signal.outcome());
        }
    }

    LockLostException revoked() {
        return lossFor(REVOKED);
    }

    Ledger.Claim claim() {
        return new Ledger.Claim(name, owner, token);
    }

    private LockLostException lossFor(String reason) {
        return new LockLostException("lock " + Words.quote(name) + " is not held: " + reason);
    }

    // The callers of the remaining methods hold the session's mutex.

    /** Whether the holder has had its time to stop after the longest hold. */
    boolean mustBeFreed() {
        return !isHeld() && OVERDUE.equals(signal.outcome()) && stopped.age() > session.grace();
    }

    /** The token that holds for all that is known, or 0. */
    long grant() {
        long latest = token == 0 ? granted : token;
        return latest > ended ? latest : 0;
    }

    /** Returns whether the application has a use for it. */
    boolean noteGrant(long newToken) {
        if (newToken > granted) {
            granted = newToken;
            news.ring();
        }
        return token == 0 || newToken <= token;
    }

    /** A grant has ended, or with the token 0 the wait. */
    void noteEnd(long oldToken) {
        ended = Math.max(ended, oldToken);
        if (token != 0 && token <= ended) {
            lose(REVOKED);
        }
        mustAsk = true;
        news.ring();
    }
}

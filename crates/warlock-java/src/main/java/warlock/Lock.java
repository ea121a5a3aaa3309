package warlock;

import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletionStage;

/**
 * A grant of a lock, or an entry into a reentrant lock. The client renews the grant until it is
 * closed or lost. Any thread may use it.
 */
public final class Lock implements AutoCloseable {
    static final String BROKEN_OFF = "its holder was ended by an exception";

    final Contender contender;
    final Session session;

    private final Signal signal;
    private volatile boolean isReleased;

    Lock(Contender contender) {
        this.contender = contender;
        session = contender.session;
        signal = contender.signal;
    }

    /** The fencing token. A later grant has a greater one. */
    public long token() {
        return contender.token();
    }

    /** What operators and other clients see of this holder. */
    public String owner() {
        return contender.owner;
    }

    /** Whether it is neither lost nor released. This is right at once after a pause. */
    public boolean isHeld() {
        return contender.isHeld() && !isReleased;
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
        return execute(Arguments.command(command, arguments));
    }

    /**
     * Frees the lock, also in an interrupted thread. If no node answers within the client's
     * timeout, the release goes on in the background. Further calls do nothing. A reentrant lock is
     * freed with its last entry.
     *
     * @throws LockLostException if the lock has not lasted
     */
    @Override
    public void close() {
        String end = isReleased || contender.isHeld() ? null : signal.outcome();
        if (beginRelease(Signal.RELEASED)) {
            boolean hasLasted = release(session.cluster.timeout);
            checkNotLost();
            if (!hasLasted) {
                throw loss(contender.endReason());
            }
        } else if (end != null) {
            throw loss(end);
        }
    }

    Reply execute(List<String> command) throws InterruptedException {
        check();
        Warlock client = session.client;
        boolean isRead = client.isRead(command);
        Reply reply = contender.takeValue(command, isRead);
        if (reply != null) {
            return reply;
        }
        List<String> guarded = Arguments.join("LOCK.GUARD", contender.name(), token(), command);
        try {
            if (isRead) {
                Deadline deadline = client.cluster.deadline();
                client.serials.settle(deadline);
                reply = client.cluster.call(deadline).send(guarded);
            } else {
                reply = client.serials.execute(session, guarded);
            }
        } catch (UnavailableException error) {
            check();
            throw error;
        }
        // The command itself may have been refused for another token. The stream tells which.
        if (reply.hasCode("FENCED", "NOSESSION")) {
            session.stream.catchUp(client.cluster.deadline());
            check();
            if (contender.grant() != token()) {
                throw loss(contender.endReason());
            }
        }
        return reply.checked();
    }

    /**
     * Signals any work that still runs, before the lock is freed. False unless the grant ends now.
     */
    boolean beginRelease(String outcome) {
        try {
            synchronized (session.mutex) {
                if (isReleased) {
                    return false;
                }
                isReleased = true;
                contender.isHeld();
                if (--contender.entries != 0) {
                    return false;
                }
                signal.set(outcome);
                session.client.holders.remove(contender);
            }
            signal.deliver();
            return true;
        } catch (Error error) {
            // A full heap must not leave a lock that is renewed for ever.
            signal.set(BROKEN_OFF);
            session.contenders.retire(contender);
            contender.reportEnd(null);
            throw error;
        }
    }

    /** Works like {@link #beginRelease}, but ends the grant for all other entries too. */
    void beginCommit() {
        synchronized (session.mutex) {
            contender.entries = 1;
        }
        beginRelease(Signal.RELEASED);
    }

    /** Frees the lock, or leaves that to the session. False if the grant had ended before. */
    boolean finishRelease(long timeout) {
        boolean isInterrupted = Thread.interrupted();
        boolean hasLasted = contender.grant() == token();
        try {
            if (hasLasted && session.isAlive()) {
                Deadline end = Deadline.after(isInterrupted ? Call.ATTEMPT_MIN : timeout);
                hasLasted = session.releaser.release(contender, token(), end);
            }
        } catch (InterruptedException error) {
            isInterrupted = true;
        } catch (WarlockException | IllegalStateException error) {
            // The work was done under the lock, so it must not look as if it had failed.
        } finally {
            session.contenders.retire(contender);
            if (isInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
        return hasLasted && !contender.isRevoked();
    }

    /** Frees the lock without an exception, and waits little for that. */
    void abandon() {
        if (beginRelease(BROKEN_OFF)) {
            release(session.cluster.attemptTimeout);
        }
    }

    void check() {
        if (!isHeld()) {
            throw loss(Objects.requireNonNullElse(signal.outcome(), Signal.RELEASED));
        }
    }

    void checkNotLost() {
        if (!signal.outcome().equals(Signal.RELEASED)) {
            throw loss(signal.outcome());
        }
    }

    LockLostException loss(String reason) {
        return contender.loss(reason);
    }

    private boolean release(long timeout) {
        boolean hasLasted = true;
        try {
            hasLasted = finishRelease(timeout);
            return hasLasted;
        } finally {
            contender.reportEnd(hasLasted ? null : contender.endReason());
        }
    }
}

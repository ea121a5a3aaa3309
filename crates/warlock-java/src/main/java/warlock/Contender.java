package warlock;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;

/**
 * What a session knows of one owner: first a waiter, and then a holder.
 *
 * <p>Replies and the stream travel on two connections, so news arrives in any order. An owner has
 * one grant at a time, and tokens grow. So the greatest token that was granted and the greatest
 * that has ended tell the state. The session's mutex guards it.
 */
final class Contender {
    static final String OVERDUE = "it was held for longer than maxHold";

    private static final String UNKNOWN_END =
            "the cluster has ended it while this client was not connected";

    final Session session;
    final LockRequest request;
    final String owner;
    final Signal signal = new Signal();
    final Thread waiter = Thread.currentThread();
    /** Whether the session already had a holder or a waiter of the lock. */
    final boolean hasRival;
    /** The mark of the client's calls before the request. */
    final long mark;

    /** Whether the cluster may have the request in its queue. */
    volatile boolean mayBeQueued;
    /** Whether the request went to the stream's connection, so a cancellation must follow it. */
    volatile boolean hasUsedStream;
    /** Whether an attempt without a reply may still be executed, even after the release. */
    volatile boolean isUncertain;
    /** Whether the request may be missing from the queue. */
    volatile boolean mustRepeat = true;
    /** Whether the application has left, and the session gives back what the owner has. */
    volatile boolean isAbandoned;
    /** Whether the job of the request has succeeded elsewhere. */
    volatile boolean isDone;
    /** The entries that are not closed. Only a reentrant lock has several. */
    int entries = 1;
    /** How many entries end only when the waiter's thread goes on. Only that thread uses this. */
    int blocks;

    /** The reporter of the grant. Null before the grant, and without a hook. */
    private volatile Hook.Reporter reporter;
    /** The grant that the application has, or 0 while it waits. */
    private volatile long token;
    private long granted;
    private long ended;
    /** The log time of the grant, and the own time at which the application got it. */
    private long grantTime;
    private long takeTime;
    /** The values that have come with the grant, and were not read yet. */
    private final Map<String, Reply> values = new HashMap<>();
    private String endReason = UNKNOWN_END;
    private boolean isRevoked;

    Contender(Session session, LockRequest request, String owner, boolean hasRival) {
        this.session = session;
        this.request = request;
        this.owner = owner;
        this.hasRival = hasRival;
        mark = session.client.serials.mark();
    }

    String name() {
        return request.names.get(0);
    }

    long token() {
        return token;
    }

    /** The token that holds the lock as far as the client knows, or 0. */
    long grant() {
        synchronized (session.mutex) {
            return granted > ended ? granted : 0;
        }
    }

    /** Whether the waiter has nothing to do after this reply, until it is woken. */
    boolean waitsAfter(Reply reply) {
        return reply.raw().equals("QUEUED") && !mustRepeat && !isDone && grant() == 0
                && signal.outcome() == null;
    }

    /** Makes the grant the application's, if there is one. */
    boolean take(Hook.Reporter newReporter) {
        synchronized (session.mutex) {
            if (grant() != 0 && !isDone && session.isAlive()) {
                takeTime = Clock.now();
                token = granted;
                mayBeQueued = false;
                session.client.holders.add(this);
                if (newReporter != null) {
                    newReporter.onGrant(this);
                    reporter = newReporter;
                }
            }
            return token != 0;
        }
    }

    /** Adds an entry for a reentrant request. Returns false if the lock was released. */
    boolean reenter(LockRequest inner) {
        synchronized (session.mutex) {
            if (entries <= 0) {
                return false;
            } else if (!isHeld()) {
                throw loss(signal.outcome());
            } else if (inner.maxHold < request.maxHold) {
                throw new IllegalArgumentException(
                        "give maxHold to the outermost entry into lock " + Arguments.quote(name()));
            }
            entries++;
            return true;
        }
    }

    long heldFor() {
        return Clock.now() - takeTime;
    }

    /** Tells the hook of a loss, or with null of a release. Only the first call counts. */
    void reportEnd(String cause) {
        if (reporter != null) {
            reporter.onEnd(this, cause);
        }
    }

    LockLostException loss(String reason) {
        return new LockLostException("lock " + Arguments.quote(name()) + " is not held: " + reason);
    }

    boolean isHeld() {
        synchronized (session.mutex) {
            if (session.isAlive()) {
                checkHold();
            }
            return signal.outcome() == null;
        }
    }

    /** Reports the loss before the cluster frees the lock, however late the grant was heard. */
    void checkHold() {
        long hold = request.maxHold;
        if (token != 0 && hold < Deadline.UNLIMITED
                && Clock.now() >= Math.min(takeTime, session.ownTime(grantTime)) + hold) {
            lose(OVERDUE);
        }
    }

    /** Why the last grant has ended. */
    String endReason() {
        synchronized (session.mutex) {
            return endReason;
        }
    }

    /** Whether the stream has told of an end that was no release. */
    boolean isRevoked() {
        synchronized (session.mutex) {
            return isRevoked;
        }
    }

    /**
     * Answers the first GET of a key whose value has come with the grant, or else returns null. A
     * write through the lock, or any call with an unknown outcome, may have changed the values.
     */
    Reply takeValue(List<String> command, boolean isRead) {
        synchronized (session.mutex) {
            if (!isRead || !session.client.serials.areKnownSince(mark)) {
                values.clear();
            }
            boolean isGet = command.size() == 2 && command.get(0).equalsIgnoreCase("GET");
            return isGet ? values.remove(command.get(1)) : null;
        }
    }

    void onGrant(long newToken, long time, Reply pairs) {
        synchronized (session.mutex) {
            if (newToken > granted) {
                granted = newToken;
                grantTime = time;
                values.clear();
                for (int index = 0; token == 0 && index < pairs.list().size(); index += 2) {
                    values.put(pairs.at(index).raw(), pairs.at(index + 1));
                }
                endThrough(newToken - 1);
                wake();
            }
        }
    }

    /** Records why a grant has ended, as the stream has reported it. */
    void onEnd(long oldToken, String reason, boolean isRelease) {
        synchronized (session.mutex) {
            if (token == 0 || token == oldToken) {
                endReason = reason;
                isRevoked = token != 0 && !isRelease;
            }
            endThrough(oldToken);
            onWithdrawal();
        }
    }

    void onWithdrawal() {
        mustRepeat = true;
        wake();
    }

    /** Records that no grant up to this token holds the lock. */
    void endThrough(long oldToken) {
        synchronized (session.mutex) {
            ended = Math.max(ended, oldToken);
            if (token != 0 && token <= ended) {
                lose(endReason);
            }
        }
    }

    void lose(String reason) {
        signal.announce(reason);
        wake();
        // After the last entry, the reply to the release or the commit tells how the grant ends.
        if (token != 0 && entries > 0) {
            reportEnd(signal.outcome());
            // A reentrant lock stays listed until it is closed, so a new entry sees the loss.
            if (!request.isReentrant) {
                session.client.holders.remove(this);
            }
        }
    }

    private void wake() {
        if (token == 0 && !isAbandoned && waiter != Thread.currentThread()) {
            LockSupport.unpark(waiter);
        }
    }
}

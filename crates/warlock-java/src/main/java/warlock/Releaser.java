package warlock;

import java.util.List;
import java.util.concurrent.locks.LockSupport;

/** Gives back grants and queue positions: for a caller, or in the background until it succeeds. */
final class Releaser {
    private final Session session;
    private final Cluster cluster;
    private volatile Thread thread;

    Releaser(Session session) {
        this.session = session;
        cluster = session.cluster;
    }

    /** Leaves the queue. Returns the token if the request was granted first, or else 0. */
    long cancel(Contender contender, Deadline deadline) throws InterruptedException {
        List<String> command = List.of("LOCK.CANCEL", contender.name(), contender.owner);
        long token = cluster.call(deadline).send(command).checked().integer();
        contender.mayBeQueued = token != 0;
        return token;
    }

    /** Returns false if the grant had ended before. */
    boolean release(Contender contender, long token, Deadline deadline)
            throws InterruptedException {
        List<String> command =
                Arguments.join("LOCK.RELEASE", contender.name(), token, "SESSION", session.id);
        String outcome = contender.signal.outcome();
        if (Contender.OVERDUE.equals(outcome)) {
            command.add("OVERDUE");
        } else if (Lock.BROKEN_OFF.equals(outcome)) {
            command.addAll(List.of("REASON", outcome));
        }
        Call call = cluster.call(deadline);
        Reply reply = call.send(command);
        boolean hadEnded = reply.hasCode("FENCED", "NOSESSION");
        if (!hadEnded) {
            reply.checked();
        }
        contender.endThrough(token);
        if (hadEnded && Signal.RELEASED.equals(outcome)) {
            try {
                session.stream.catchUp(deadline.atMost(cluster.closeTimeout()));
            } catch (InterruptedException error) {
                // The loss is certain, and only its cause stays unknown.
                Thread.currentThread().interrupt();
            }
        }
        // An attempt whose reply was lost may have been the end.
        return !hadEnded || call.wasUnknown;
    }

    void wake() {
        LockSupport.unpark(thread);
    }

    /** Gives back what the application has abandoned, while the session lasts. */
    void run() throws InterruptedException {
        thread = Thread.currentThread();
        while (session.isAlive()) {
            List<Contender> abandoned = session.contenders.abandoned();
            int denied = 0;
            try {
                for (Contender contender : abandoned) {
                    denied += giveBack(contender) ? 0 : 1;
                }
            } catch (UnavailableException | RejectedException error) {
                Thread.sleep(Call.ATTEMPT_MIN);
                continue;
            }
            synchronized (session.mutex) {
                if (denied > 0 && denied == session.contenders.size()) {
                    session.end("it was closed to free a lock that its user may not free");
                }
            }
            // The calls may have used up a wake-up.
            if (denied > 0 || session.contenders.abandoned().isEmpty()) {
                Threads.park(denied > 0 ? cluster.attemptTimeout : Deadline.UNLIMITED);
            }
        }
    }

    /** Returns false if the cluster refuses. */
    private boolean giveBack(Contender contender) throws InterruptedException {
        try {
            long token = contender.grant();
            if (token == 0 && contender.mayBeQueued) {
                token = cancel(contender, cluster.deadline());
            }
            if (token != 0) {
                release(contender, token, cluster.deadline());
            }
        } catch (ServerException refusal) {
            // The cluster ends a wait when it takes the right away, but not a grant.
            if (contender.grant() != 0 || !refusal.isDenied()) {
                return false;
            }
            contender.isUncertain = true;
        }
        contender.mayBeQueued = false;
        session.contenders.retire(contender);
        return true;
    }
}

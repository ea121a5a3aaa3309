package warlock;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Optional;

/** A wait for a lock, from the first request until the grant or the deadline. */
final class Acquisition {
    /** The time that a single try or a cancellation may take, to outlast a failover. */
    private static final long ANSWER_TIMEOUT = 1000;
    /** The time that another thread has to close a lock that it was handed, before a warning. */
    private static final long WARNING_DELAY = 1000;

    private final Warlock client;
    private final LockRequest request;
    private final long wait;
    private final Deadline waitEnd;
    /** Until when the request is repeated while no node answers. */
    private final Deadline answerEnd;
    private final Hook.Reporter reporter;
    private Contender contender;
    /** The name of a lock that this thread has taken and may now wait for, or null. */
    private String ownName;

    Acquisition(Warlock client, LockRequest request, long wait) {
        this.client = client;
        this.request = request;
        this.wait = wait;
        waitEnd = Deadline.after(wait);
        answerEnd = Deadline.after(Math.max(wait, ANSWER_TIMEOUT));
        reporter = client.hook == null ? null : client.hook.new Reporter();
    }

    /**
     * Waits for the lock. The result is empty only if the cluster has answered that the lock is
     * busy, or that the job is done.
     */
    Optional<Lock> run() throws InterruptedException {
        Optional<Lock> lock = nest();
        try {
            while (lock.isEmpty() && !isDone()) {
                try {
                    if (sendRequest() && awaitGrant()) {
                        lock = Optional.of(new Lock(contender));
                    } else if (!isDone() && waitEnd.hasPassed() && leaveQueue()) {
                        break;
                    }
                } catch (UnavailableException error) {
                    if (answerEnd.hasPassed() && !isDone()) {
                        throw error;
                    }
                }
            }
            return lock;
        } finally {
            if (contender != null && lock.isEmpty()) {
                contender.session.contenders.retire(contender);
            }
        }
    }

    /** Whether the job of the request has succeeded elsewhere. */
    boolean isDone() {
        return contender != null && contender.isDone;
    }

    /** Enters a lock of this thread again, or refuses to wait for one that only it can free. */
    private Optional<Lock> nest() {
        Contender obstacle = null;
        for (String name : request.names) {
            List<Contender> own = client.holders.ofThisThread(name);
            for (Contender holder : own) {
                if (request.isReentrant && request.isSameLock(holder.request)
                        && holder.reenter(request)) {
                    return Optional.of(new Lock(holder));
                } else if (wait == 0 || !holder.isHeld()) {
                    continue;
                }
                if (holder.blocks > 0 && request.excludes(holder.request)) {
                    obstacle = holder;
                    ownName = name;
                } else if (obstacle == null
                        && (holder.request.permits() == 0 || own.size() >= request.permits())) {
                    ownName = name;
                }
            }
        }
        if (obstacle != null) {
            String message = describeOwnLock("would wait");
            // A wait with a limit would have ended as busy.
            throw wait == Deadline.UNLIMITED ? new IllegalStateException(message)
                    : new LockBusyException(obstacle.owner, obstacle.heldFor(), message);
        }
        return Optional.empty();
    }

    private String describeOwnLock(String verb) {
        return "this thread " + verb + " for its own lock " + Arguments.quote(ownName)
                + ": release it first, or use reentrant() with the same names and mode."
                + " A section or a job cannot enter a lock again";
    }

    /** Sends the request. Returns false if the session has ended, or the job is done. */
    private boolean sendRequest() throws InterruptedException {
        Deadline deadline = answerEnd.atMost(client.cluster.timeout);
        // A waiter whose session is lost has nothing to stop, so it joins the queue again.
        if (contender == null || !contender.session.isAlive()) {
            contender = client.session(false, deadline).contenders.add(request);
        }
        boolean wasQueued = contender.mayBeQueued;
        contender.mustRepeat = false;
        contender.mayBeQueued = true;
        Call call = client.cluster.call(deadline);
        // A node delays a request that only queues, and the holder's reads must not wait behind it.
        if (contender.hasRival && waitEnd.remaining() > 2 * client.cluster.attemptTimeout) {
            contender.hasUsedStream = true;
            call.firstOn(contender.session.stream.connection(),
                    ownName == null ? contender::waitsAfter : it -> false);
        }
        Reply reply;
        try {
            reply = call.sendAll(connection -> List.of(command())).get(0);
        } finally {
            contender.mayBeQueued = wasQueued || call.wasUnknown;
            if (call.wasUnknown) {
                contender.isUncertain = true;
                contender.session.stream.includeOwnChanges();
            }
        }
        if (contender.session.endIfOver(reply)) {
            return false;
        } else if (reply.raw().equals("DONE")) {
            contender.isDone = true;
            return false;
        }
        contender.mayBeQueued = !reply.checked().isNil();
        long token = (reply.list().isEmpty() ? reply : reply.at(0)).integer();
        contender.onGrant(token, reply.at(1).integer(), reply.at(2));
        // The stream may have told of the end of this grant before the reply arrived.
        if (token != 0 && contender.grant() == 0) {
            contender.mustRepeat = true;
        }
        return true;
    }

    private List<String> command() {
        List<String> command = Arguments.join("LOCK.ACQUIRE", contender.name(), contender.owner,
                "SESSION", contender.session.id, request.mode);
        if (wait > 0) {
            long limit = wait == Deadline.UNLIMITED ? 0 : Math.max(waitEnd.remaining(), 1);
            command.addAll(Arguments.join("QUEUE", limit));
        }
        if (request.maxHold < Deadline.UNLIMITED) {
            command.addAll(Arguments.join("HOLD", request.maxHold));
        }
        if (request.period > 0) {
            command.addAll(Arguments.join("ONCE", request.period));
        }
        if (client.serials.areKnownSince(contender.mark)) {
            for (String key : request.reads) {
                command.add("READ");
                command.add(key);
            }
        }
        if (request.names.size() > 1) {
            command.addAll(Arguments.join("ALSO", request.names.subList(1, request.names.size())));
        }
        return command;
    }

    /** Returns false if the request must be repeated, the job is done, or the wait has ended. */
    private boolean awaitGrant() throws InterruptedException {
        Deadline warning = ownName == null ? null : Deadline.after(WARNING_DELAY);
        while (!contender.take(reporter)) {
            if (ownName != null && warning.hasPassed()) {
                System.getLogger("warlock").log(Level.WARNING, describeOwnLock("waits"));
                ownName = null;
                continue;
            } else if (contender.mustRepeat || contender.isDone || !contender.session.isAlive()
                    || waitEnd.hasPassed()) {
                return false;
            }
            long remaining = waitEnd.remaining();
            Threads.park(ownName == null ? remaining : Math.min(remaining, warning.remaining()));
        }
        return true;
    }

    /** Returns whether the lock is busy. Otherwise one more request fetches the grant. */
    private boolean leaveQueue() throws InterruptedException {
        if (!contender.session.isAlive()) {
            if (answerEnd.hasPassed() && client.closing.getCount() > 0) {
                throw new UnavailableException("the session was lost during the wait");
            }
            return false;
        }
        if (wait == 0 || !contender.mayBeQueued) {
            return !contender.mayBeQueued;
        }
        Deadline deadline = Deadline.after(ANSWER_TIMEOUT);
        boolean hasLeft = contender.session.releaser.cancel(contender, deadline) == 0;
        if (hasLeft && request.period > 0) {
            // Only the stream tells whether the request has left the queue because its job is done.
            contender.session.stream.catchUp(deadline);
        }
        return hasLeft;
    }
}

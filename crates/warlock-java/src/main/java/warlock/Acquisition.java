package warlock;

import java.util.List;
import java.util.Optional;

/** One wait for a lock, from the first request until the grant or the deadline. */
final class Acquisition {
    /** The time that a single try or a cancellation may take, to outlast a failover. */
    private static final long ANSWER_TIMEOUT = 1000;

    private final Warlock client;
    private final LockRequest request;
    private final long wait;
    private final Deadline waitEnd;
    /** Until when the request is repeated while no node answers. */
    private final Deadline answerEnd;
    private Contender contender;

    Acquisition(Warlock client, LockRequest request, long wait) {
        this.client = client;
        this.request = request;
        this.wait = wait;
        waitEnd = Deadline.after(wait);
        answerEnd = Deadline.after(Math.max(wait, ANSWER_TIMEOUT));
    }

    /** Empty only if the cluster has answered that the lock is busy. */
    Optional<Lock> run() throws InterruptedException {
        Optional<Lock> lock = Optional.empty();
        try {
            while (lock.isEmpty()) {
                try {
                    if (sendRequest() && awaitGrant()) {
                        lock = Optional.of(new Lock(contender));
                    } else if (waitEnd.hasPassed() && leaveQueue()) {
                        break;
                    }
                } catch (UnavailableException error) {
                    if (answerEnd.hasPassed()) {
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

    /** Returns false if the session has ended. */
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
            call.firstOn(contender.session.stream.connection(), contender::waitsAfter);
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

    /** Returns false if the request must be repeated, or the wait has ended. */
    private boolean awaitGrant() throws InterruptedException {
        while (!contender.take()) {
            if (contender.mustRepeat || !contender.session.isAlive() || waitEnd.hasPassed()) {
                return false;
            }
            Threads.park(waitEnd.remaining());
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
        return contender.session.releaser.cancel(contender, Deadline.after(ANSWER_TIMEOUT)) == 0;
    }
}

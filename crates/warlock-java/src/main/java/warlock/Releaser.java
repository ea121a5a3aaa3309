package warlock;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Function;
import java.util.stream.Collectors;

/** Gives back grants and queue positions: for a caller, or in the background until it succeeds. */
final class Releaser {
    /** The most requests that are given back in one round trip. */
    private static final int BATCH_MAX = 256;

    private final Session session;
    private final Cluster cluster;
    private volatile Thread thread;

    Releaser(Session session) {
        this.session = session;
        cluster = session.cluster;
    }

    /** Leaves the queue. Returns the token if the request was granted first, or else 0. */
    long cancel(Contender contender, Deadline deadline) throws InterruptedException {
        long token = cluster.call(deadline).send(cancelCommand(contender)).checked().integer();
        contender.mayBeQueued = token != 0;
        return token;
    }

    /** Releases a grant. Returns false if it had ended before. */
    boolean release(Contender contender, long token, Deadline deadline)
            throws InterruptedException {
        String outcome = contender.signal.outcome();
        Call call = cluster.call(deadline);
        Reply reply = call.send(releaseCommand(contender, token));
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
                for (int first = 0; first < abandoned.size(); first += BATCH_MAX) {
                    int end = Math.min(first + BATCH_MAX, abandoned.size());
                    denied += giveBack(abandoned.subList(first, end));
                }
            } catch (UnavailableException | RejectedException error) {
                Thread.sleep(Call.ATTEMPT_MIN);
                continue;
            }
            synchronized (session.mutex) {
                if (denied > 0 && denied == session.contenders.size()) {
                    session.end("denied",
                            "it was closed to free a lock that its user may not free");
                }
            }
            // The calls may have used up a wake-up.
            if (denied > 0 || session.contenders.abandoned().isEmpty()) {
                Threads.park(denied > 0 ? cluster.attemptTimeout : Deadline.UNLIMITED);
            }
        }
    }

    /**
     * Cancels the requests together, and then releases the grants together. Returns how many the
     * cluster has refused.
     */
    private int giveBack(List<Contender> abandoned) throws InterruptedException {
        Map<Contender, Long> tokens = new HashMap<>();
        abandoned.forEach(it -> tokens.put(it, it.grant()));
        Map<Boolean, List<Contender>> queued = abandoned.stream()
                .filter(it -> tokens.get(it) == 0 && it.mayBeQueued)
                .collect(Collectors.partitioningBy(it -> it.hasUsedStream));
        Connection stream = session.stream.connection();
        var replies = sendForEach(queued.get(false), null, Releaser::cancelCommand);
        replies.putAll(sendForEach(queued.get(true), stream, Releaser::cancelCommand));
        replies.forEach((it, reply) -> tokens.put(it, reply.isError() ? 0 : reply.integer()));
        List<Contender> granted = abandoned.stream().filter(it -> tokens.get(it) != 0).toList();
        replies.putAll(sendForEach(granted, null, it -> releaseCommand(it, tokens.get(it))));
        int refused = 0;
        for (Contender contender : abandoned) {
            refused += retire(contender, tokens.get(contender), replies.get(contender)) ? 0 : 1;
        }
        return refused;
    }

    /** Takes the last reply for a contender, if any. Returns false if the cluster has refused. */
    private boolean retire(Contender contender, long token, Reply reply) {
        try {
            if (reply != null && !reply.hasCode("FENCED", "NOSESSION")) {
                reply.checked();
            }
            if (token != 0) {
                contender.endThrough(token);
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

    private Map<Contender, Reply> sendForEach(List<Contender> contenders, Connection stream,
            Function<Contender, List<String>> command) throws InterruptedException {
        Map<Contender, Reply> replies = new HashMap<>();
        if (!contenders.isEmpty()) {
            List<List<String>> commands = contenders.stream().map(command).toList();
            List<Reply> received =
                    cluster.call(cluster.deadline()).firstOn(stream, it -> false).sendAll(commands);
            for (int index = 0; index < received.size(); index++) {
                replies.put(contenders.get(index), received.get(index));
            }
        }
        return replies;
    }

    private static List<String> cancelCommand(Contender contender) {
        return List.of("LOCK.CANCEL", contender.name(), contender.owner);
    }

    private List<String> releaseCommand(Contender contender, long token) {
        List<String> command =
                Arguments.join("LOCK.RELEASE", contender.name(), token, "SESSION", session.id);
        String outcome = contender.signal.outcome();
        if (Contender.OVERDUE.equals(outcome)) {
            command.add("OVERDUE");
        } else if (Lock.BROKEN_OFF.equals(outcome)) {
            command.addAll(List.of("REASON", outcome));
        }
        return command;
    }
}

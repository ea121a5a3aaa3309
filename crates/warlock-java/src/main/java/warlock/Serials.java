package warlock;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Numbers the calls that the cluster must execute exactly once. The serials of a client grow across
 * its sessions, because the cluster allows gaps.
 */
final class Serials {
    /** The cluster refuses a serial that is this far above the lowest one. */
    private static final long WINDOW = 4096;

    /** Builds the command of a call. */
    interface Command {
        List<String> build(long serial, long lowest);
    }

    private final Cluster cluster;
    /** The serials of the running calls, in ascending order. */
    private final Set<Long> running = new LinkedHashSet<>();
    /** The highest serial of each session that was abandoned and may still be executed. */
    private final Map<Long, Long> unknown = new HashMap<>();
    private long next = 1;
    /** The number of calls that were ever given up with an unknown outcome, and of settled ones. */
    private volatile long doubts;
    private volatile long settledDoubts;

    Serials(Cluster cluster) {
        this.cluster = cluster;
    }

    /** The reply of a command, which may be an error, or the error that has refused the call. */
    Reply execute(Session session, List<String> command) throws InterruptedException {
        Reply reply = call(session, (serial, lowest) ->
                Arguments.join("SESSION.CALL", session.id, serial, lowest, 0, command));
        return reply.isError() ? reply : reply.at(0);
    }

    /** Returns an array if the call is decided, and an error if it was not executed. */
    Reply call(Session session, Command command) throws InterruptedException {
        Deadline deadline = cluster.deadline();
        settle(deadline);
        Call call = cluster.call(deadline);
        Long serial = begin(deadline);
        boolean isDecided = false;
        try {
            Reply reply = call.sendAll(it -> List.of(command.build(serial, lowest()))).get(0);
            isDecided = !reply.isError();
            session.endIfOver(reply);
            if (isDecided || !call.wasUnknown && !reply.hasCode("NOREPLY")) {
                return reply;
            }
            throw new OutcomeUnknownException(reply.text());
        } catch (UnavailableException | RejectedException | IllegalStateException error) {
            throw call.wasUnknown ? new OutcomeUnknownException(error.getMessage()) : error;
        } finally {
            end(session.id, serial, call.wasUnknown && !isDecided);
        }
    }

    /** Makes sure that no call with an unknown outcome can take effect any more. */
    void settle(Deadline deadline) throws InterruptedException {
        Map<Long, Long> unsettled;
        synchronized (this) {
            if (unknown.isEmpty()) {
                return;
            }
            unsettled = Map.copyOf(unknown);
        }
        for (Map.Entry<Long, Long> it : unsettled.entrySet()) {
            awaitLowestAbove(it.getValue(), deadline);
            Reply reply = cluster.call(deadline)
                    .send(Arguments.join("SESSION.RENEW", it.getKey(), "LOWEST", lowest()));
            if (!reply.hasCode("NOSESSION")) {
                reply.checked();
            }
            synchronized (this) {
                unknown.remove(it.getKey(), it.getValue());
                settledDoubts = unknown.isEmpty() ? doubts : settledDoubts;
            }
        }
    }

    long mark() {
        return settledDoubts;
    }

    /** Whether no call has had an unknown outcome at any time since the {@link #mark}. */
    boolean areKnownSince(long mark) {
        return doubts == mark;
    }

    private synchronized Long begin(Deadline deadline) throws InterruptedException {
        while (next - lowest() >= WINDOW) {
            awaitLowestAbove(next - WINDOW, deadline);
        }
        Long serial = next++;
        running.add(serial);
        return serial;
    }

    private synchronized void end(long session, Long serial, boolean isUnknown) {
        running.remove(serial);
        notifyAll();
        if (isUnknown) {
            doubts++;
            unknown.merge(session, serial, Math::max);
        }
    }

    private synchronized long lowest() {
        return running.isEmpty() ? next : running.iterator().next();
    }

    private synchronized void awaitLowestAbove(long serial, Deadline deadline)
            throws InterruptedException {
        while (lowest() <= serial) {
            if (deadline.hasPassed()) {
                throw new UnavailableException("an earlier call has no answer yet");
            }
            wait(deadline.remaining() + 1);
        }
    }
}

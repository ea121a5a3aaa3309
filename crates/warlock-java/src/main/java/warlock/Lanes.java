package warlock;

import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.Semaphore;

/**
 * Repeats calls until their outcome is known, and has each executed once.
 *
 * <p>A call in progress has a lane to itself: a session of the cluster, with its next serial. A
 * lane is used again only after a reply that proves that the serial was used. Otherwise it is
 * closed before the next call, so a late attempt cannot overtake that call.
 */
final class Lanes {
    /** For how long a lane takes new calls. The rest of its TTL is for their repeats. */
    private static final long LIFE = 120_000;
    /** These leave the serial unused, so they say nothing about an earlier attempt. */
    private static final String[] REFUSALS = {"EXECABORT", "MISMATCH", "NOSCRIPT", "OOM", "SERIAL"};

    private record Lane(String session, long serial, Moment opened) {}

    private final Cluster cluster;
    private final Semaphore turns = new Semaphore(Cluster.CALLS_MAX, true);
    private final Deque<Lane> idle = new ConcurrentLinkedDeque<>();
    private final Set<String> spent = ConcurrentHashMap.newKeySet();

    Lanes(Cluster cluster) {
        this.cluster = cluster;
    }

    /** The reply to one command, or to a transaction that ends with EXEC. */
    Reply call(List<List<String>> commands) throws InterruptedException {
        turns.acquire();
        try {
            Reply reply = send(commands);
            if (reply.isError(Call.FINAL_UNKNOWN + ": the session is over")) {
                // Somebody has closed the lane, and no attempt can have reached it before.
                spendIdle();
                reply = send(commands);
            }
            if (reply.isError(Call.FINAL_UNKNOWN)) {
                throw new OutcomeUnknownException(reply.text());
            }
            return reply;
        } finally {
            turns.release();
        }
    }

    /** Makes sure that no call that has failed can take effect any more, or returns the refusal. */
    Reply settle(long timeout) throws InterruptedException {
        for (String session : spent) {
            Reply reply = new Call(cluster, timeout).send(List.of("SESSION.CLOSE", session));
            if (reply.isError() && !reply.isError("NOSESSION")) {
                return reply;
            }
            spent.remove(session);
        }
        return Reply.NIL;
    }

    void spendIdle() {
        for (Lane lane = idle.pollLast(); lane != null; lane = idle.pollLast()) {
            spent.add(lane.session);
        }
    }

    private Reply send(List<List<String>> commands) throws InterruptedException {
        // A lane that the user may not close must not stop all writes.
        settle(cluster.timeout);
        Lane lane = take();
        List<List<String>> once = new ArrayList<>(commands);
        List<String> last = once.remove(once.size() - 1);
        once.add(Words.wrap(last, "SESSION.ONCE", lane.session, Long.toString(lane.serial)));
        Call call = new Call(cluster, cluster.timeout);
        Reply reply = null;
        try {
            reply = call.sendAll(once);
        } catch (WarlockException | IllegalStateException error) {
            throw call.wasUnknown ? new OutcomeUnknownException(error.getMessage()) : error;
        } finally {
            if (reply == null || reply.isError()) {
                spent.add(lane.session);
            } else {
                idle.addLast(new Lane(lane.session, lane.serial + 1, lane.opened));
            }
        }
        boolean isRefused = reply.isError(REFUSALS) || reply.isError(Reply.DENIALS);
        if (call.wasUnknown && (isRefused || reply.isError(Call.FINAL_UNKNOWN))) {
            throw new OutcomeUnknownException(reply.text());
        }
        return reply;
    }

    private Lane take() throws InterruptedException {
        for (Lane lane = idle.pollLast(); lane != null; lane = idle.pollLast()) {
            // An older one ends with its TTL.
            if (lane.opened.ageWithSleep() < LIFE) {
                return lane;
            }
        }
        String ttl = Long.toString(LIFE + 2 * cluster.timeout);
        Call call = new Call(cluster, cluster.timeout);
        Reply id = call.send(List.of("SESSION.OPEN", ttl, "NAME", "once:" + cluster.name));
        return new Lane(id.checked().word(), 1, call.sent);
    }
}

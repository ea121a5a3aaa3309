package warlock;

import java.io.IOException;
import java.net.ConnectException;
import java.net.NoRouteToHostException;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/** Sends what does no harm twice to one node after the other, until one answers. */
final class Call {
    static final String FINAL_UNKNOWN = "UNKNOWN repeating cannot tell";

    private static final long BACKOFF_MIN = 20;
    private static final long BACKOFF_MAX = 250;

    /** A moment before the attempt that has the reply. */
    Moment sent;
    /** Whether an attempt without a reply may have been executed. */
    boolean wasUnknown;

    private final Cluster cluster;
    private final long timeout;
    private final Moment began = Moment.now();
    private final Map<Node, Exception> failures = new LinkedHashMap<>();

    Call(Cluster cluster, long timeout) {
        this.cluster = cluster;
        this.timeout = timeout;
    }

    static boolean isDown(Exception failure) {
        return failure instanceof ConnectException || failure instanceof NoRouteToHostException
                || failure instanceof UnknownHostException;
    }

    Reply send(List<String> command) throws InterruptedException {
        return sendAll(List.of(command));
    }

    /** Repeats a command or a transaction until it has a reply, which may be an error. */
    Reply sendAll(List<List<String>> commands) throws InterruptedException {
        if (!cluster.turns.tryAcquire(timeout, TimeUnit.MILLISECONDS)) {
            throw new UnavailableException("all connections wait for other calls");
        }
        try {
            return sendAtOnce(commands);
        } finally {
            cluster.turns.release();
        }
    }

    /** The same without the wait for a turn. */
    Reply sendAtOnce(List<List<String>> commands) throws InterruptedException {
        long patience = cluster.patience;
        for (long backoff = BACKOFF_MIN; ; backoff = Math.min(2 * backoff, BACKOFF_MAX)) {
            List<Node> nodes = cluster.members.nodes();
            for (int index = 0; index < nodes.size(); index++) {
                cluster.checkOpen();
                // A node that hangs must leave time for the next one.
                long allowed = Math.min(patience, (timeout - began.age()) / 2);
                try {
                    int silence = (int) Math.max(allowed, Cluster.PATIENCE_MIN);
                    return attempt(cluster.borrow(nodes.get(index), silence), commands);
                } catch (IOException | RejectedException failure) {
                    failures.put(nodes.get(index), failure);
                }
                if (Thread.interrupted()) {
                    throw new InterruptedException();
                }
                cluster.members.prefer(nodes.get((index + 1) % nodes.size()));
                if (began.age() >= timeout) {
                    throw error();
                }
            }
            if (areAll(RejectedException.class::isInstance)) {
                throw error();
            }
            if (areAll(it -> it instanceof SocketTimeoutException
                    || it instanceof RejectedException)) {
                // The nodes may be far away, or delay logins after wrong ones.
                patience = Math.min(4 * patience, timeout);
            }
            Thread.sleep(ThreadLocalRandom.current().nextLong(backoff / 2, backoff));
        }
    }

    private Reply attempt(Connection link, List<List<String>> commands) throws IOException {
        Reply reply = Reply.NIL;
        try {
            sent = Moment.now();
            reply = link.exchange(commands);
            if (reply.isError("UNKNOWN ", "TRYAGAIN ", "CLUSTERDOWN ", "LOADING ")
                    && !reply.isError(FINAL_UNKNOWN)) {
                throw new IOException(reply.text());
            }
        } catch (IOException failure) {
            wasUnknown |= !reply.isError("CLUSTERDOWN ", "LOADING ");
            cluster.discard(link);
            throw failure;
        }
        cluster.members.prefer(link.node);
        boolean mayBeInTransaction = commands.size() > 1 && reply.isError();
        if (mayBeInTransaction) {
            link.close();
        } else {
            cluster.giveBack(link);
        }
        return reply;
    }

    /** Whether some nodes have failed in this way, and the others are down. */
    private boolean areAll(Predicate<Exception> test) {
        List<Exception> running = failures.values().stream().filter(it -> !isDown(it)).toList();
        return !running.isEmpty() && running.stream().allMatch(test);
    }

    private WarlockException error() {
        List<String> reasons = new ArrayList<>();
        for (Map.Entry<Node, Exception> entry : failures.entrySet()) {
            Exception failure = entry.getValue();
            if (failure instanceof RejectedException it && areAll(it.getClass()::isInstance)) {
                return it;
            }
            reasons.add(entry.getKey() + ": " + Objects.toString(failure.getMessage(), "failed"));
        }
        return new UnavailableException(String.join("; ", reasons));
    }
}

package warlock;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Function;
import java.util.function.Predicate;

/** Repeats commands that do no harm twice on one node after the other, until one answers. */
final class Call {
    /**
     * The least timeout of an attempt. The cluster recognizes a late duplicate of a lock request
     * only after this time.
     */
    static final long ATTEMPT_MIN = 500;

    /**
     * The bytes that a slow network and slow disks accept in a millisecond. The buffers of the
     * sockets hide that progress, and each repeat of a large request would begin anew.
     */
    private static final long BYTES_PER_MILLISECOND = 250;
    private static final long BACKOFF_MIN = 20;
    private static final long BACKOFF_MAX = 250;
    private static final String[] REPEATED =
            {"CLUSTERDOWN", "LOADING", "TRYAGAIN", "SERIAL", "UNKNOWN"};

    /** Whether an attempt without a reply may have been executed. */
    boolean wasUnknown;

    private final Link link;
    private final Deadline deadline;
    private long attemptTimeout;
    private Connection stream;
    private Predicate<Reply> sleepsThrough;

    Call(Link link, long attemptTimeout, Deadline deadline) {
        this.link = link;
        this.attemptTimeout = attemptTimeout;
        this.deadline = deadline;
    }

    /** Makes the first attempt as a guest on the connection of a stream, unless that is null. */
    Call firstOn(Connection connection, Predicate<Reply> predicate) {
        stream = connection;
        sleepsThrough = predicate;
        return this;
    }

    /** The reply to one command, which may be an error. */
    Reply send(List<String> command) throws InterruptedException {
        return sendAll(List.of(command)).get(0);
    }

    /** Sends the commands, and returns their replies. Without commands, the call only connects. */
    List<Reply> sendAll(List<List<String>> commands) throws InterruptedException {
        return sendAll(connection -> commands);
    }

    /**
     * The replies to commands that are built anew for each attempt. There is at least one attempt.
     *
     * @throws UnavailableException at the deadline, also if the outcome is unknown
     * @throws RejectedException if all nodes that run refuse the client
     */
    List<Reply> sendAll(Function<Connection, List<List<String>>> commands)
            throws InterruptedException {
        long backoff = BACKOFF_MIN;
        for (int failures = 1; ; failures++) {
            Threads.checkInterrupt();
            link.checkOpen();
            Connection connection = stream != null ? stream : link.connect(timeout(List.of()));
            List<Reply> replies = connection == null ? null : attempt(connection, commands);
            if (replies != null) {
                return replies;
            } else if (stream != null) {
                stream = null;
                failures = 0;
                continue;
            }
            link.checkOpen();
            if (failures >= link.targetCount()) {
                failures = 0;
                if (link.haveAllFailed(RejectedException.class::isInstance)) {
                    throw link.error();
                } else if (link.haveAllFailed(it -> it instanceof SocketTimeoutException
                        || it instanceof RejectedException)) {
                    // The nodes may be far away, or delay logins after wrong ones.
                    attemptTimeout = Math.min(4 * attemptTimeout, deadline.remaining());
                }
                long pause = ThreadLocalRandom.current().nextLong(backoff / 2, backoff);
                Thread.sleep(Math.min(pause, deadline.remaining()));
                backoff = Math.min(2 * backoff, BACKOFF_MAX);
            }
            if (deadline.hasPassed()) {
                throw link.error();
            }
        }
    }

    /** The timeout of an attempt. A node that hangs must leave time for the next one. */
    private long timeout(List<List<String>> batch) {
        long bytes = 0;
        for (List<String> command : batch) {
            for (String argument : command) {
                bytes += argument.length();
            }
        }
        long wanted = Math.max(attemptTimeout, bytes / BYTES_PER_MILLISECOND);
        return Math.max(ATTEMPT_MIN, Math.min(wanted, deadline.remaining() / 2));
    }

    /** Makes one attempt, and returns the replies, or null after a failure. */
    private List<Reply> attempt(
            Connection connection, Function<Connection, List<List<String>>> commands)
            throws InterruptedException {
        List<List<String>> batch = commands.apply(connection);
        if (batch.isEmpty()) {
            return List.of();
        }
        boolean wasUnknownBefore = wasUnknown;
        wasUnknown = true;
        try {
            List<Reply> replies = stream == null ? link.exchange(connection, batch, timeout(batch))
                    : stream.exchange(batch, timeout(batch), sleepsThrough);
            wasUnknown = wasUnknownBefore;
            for (Reply reply : replies) {
                if (reply.isError() && reply.hasCode(REPEATED)) {
                    wasUnknown |= reply.hasCode("UNKNOWN");
                    throw new IOException(reply.text());
                }
            }
            link.succeed();
            return replies;
        } catch (IOException failure) {
            if (stream == null) {
                link.fail(connection, failure);
            } else if (failure instanceof SocketTimeoutException) {
                link.avoid(connection.target);
                link.onSilence.accept(connection.target);
            }
            return null;
        }
    }
}

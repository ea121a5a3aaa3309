package warlock;

import java.util.List;
import java.util.concurrent.atomic.AtomicLong;

/** The connection of a session that carries its renewals and its events, and nothing slow. */
final class SessionStream {
    private static final long RECONNECT_PAUSE = 20;

    private final Session session;
    private final Link link;
    /** Counts the renewals that were requested ahead of time. */
    private final AtomicLong requested = new AtomicLong();
    private volatile long confirmed;
    /** Whether the stream omits the grants and releases that a reply has reported. */
    private volatile boolean omitsOwnChanges = true;
    private volatile boolean isRenewing;
    private volatile String refusal;
    private volatile Connection watched;

    // Only the thread that renews uses these fields.
    private boolean watchedOmitsOwnChanges;
    private Connection attempted;
    private long sent;

    SessionStream(Session session) {
        this.session = session;
        Link commands = session.cluster.link;
        link = commands.forStream(session.contenders::onEvent);
        link.onSilence = commands::avoid;
        commands.onSilence = target -> requestRenewal();
    }

    /** Renews the session and receives its events, while it lasts. */
    void run() throws InterruptedException {
        while (session.isAlive()) {
            Threads.checkInterrupt();
            boolean isWatching = connection() != null;
            long wait = session.untilRenewal();
            if (isWatching && wait > 0 && confirmed == requested.get()) {
                watched.receive(wait);
                continue;
            }
            try {
                Thread.sleep(isWatching ? 0 : RECONNECT_PAUSE);
                renew(Deadline.after(session.untilLoss()));
            } catch (WarlockException error) {
                Thread.sleep(Math.min(session.client.ttl / 8, session.cluster.attemptTimeout));
            }
        }
    }

    /** The connection that has the stream, or null. */
    Connection connection() {
        Connection connection = watched;
        return connection != null && connection.isUsable() ? connection : null;
    }

    /** Renews once. If the connection lacks the right stream, that is opened first. */
    void renew(Deadline deadline) throws InterruptedException {
        long request = requested.get();
        boolean omits = omitsOwnChanges;
        List<String> renew = Arguments.join("SESSION.RENEW", session.id, "WITHTIME");
        List<String> watch =
                Arguments.join("SESSION.WATCH", session.id, omits ? "NOLOOP" : List.of());
        isRenewing = true;
        List<Reply> replies = new Call(link, session.cluster.attemptTimeout, deadline)
                .sendAll(connection -> {
                    attempted = connection;
                    sent = Clock.now();
                    return connection == watched && omits == watchedOmitsOwnChanges
                            ? List.of(renew) : List.of(watch, renew);
                });
        for (Reply reply : replies) {
            if (session.endIfOver(reply)) {
                return;
            } else if (reply.isError()) {
                refusal = reply.text();
                attempted.retire();
                throw new ServerException(refusal);
            }
        }
        if (replies.size() > 1) {
            session.contenders.onSnapshot(replies.get(0));
            watched = attempted;
            watchedOmitsOwnChanges = omits;
        }
        synchronized (session.mutex) {
            session.onRenewal(sent, replies.get(replies.size() - 1).integer());
            isRenewing = false;
            refusal = null;
            confirmed = request;
            session.mutex.notifyAll();
        }
    }

    /** Waits until all changes up to now have arrived, the session has ended, or time is up. */
    void catchUp(Deadline deadline) throws InterruptedException {
        long request = requestRenewal();
        synchronized (session.mutex) {
            while (confirmed < request && session.isAlive() && !deadline.hasPassed()) {
                session.mutex.wait(deadline.remaining() + 1);
            }
        }
    }

    /** Makes the stream also report grants whose replies nobody reads. */
    void includeOwnChanges() {
        if (omitsOwnChanges) {
            omitsOwnChanges = false;
            requestRenewal();
        }
    }

    /** Whether the cluster refuses the login or the renewal. */
    boolean isRefused() {
        return refusal != null || link.haveAllFailed(RejectedException.class::isInstance);
    }

    /** Why no renewal has been confirmed. */
    String describeFailure() {
        String reply = refusal;
        if (reply != null) {
            return reply;
        }
        return isRenewing ? link.describeFailures() : "the process was paused";
    }

    void close() {
        link.close();
    }

    /** Wakes the renewing thread, so that it reads the clock. */
    void wakeUp() {
        Connection connection = link.current();
        if (connection != null) {
            connection.wakeUp();
        }
    }

    private long requestRenewal() {
        long request = requested.incrementAndGet();
        wakeUp();
        return request;
    }
}

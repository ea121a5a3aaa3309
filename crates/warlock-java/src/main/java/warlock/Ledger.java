package warlock;

import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Keeps the requests of a session in agreement with the cluster.
 *
 * <p>News comes by replies, by published events and by SESSION.INFO, in any order and more than
 * once. Every request has an owner of its own, an owner has one grant at a time, and tokens grow.
 * So the greatest token that was granted and the greatest that has ended say it all.
 */
final class Ledger {
    /** The time between two comparisons with the cluster: with lock events, and without. */
    private static final int AUDIT_EVERY = 2000;
    private static final int POLL_EVERY = 100;

    /** A holder of a lock, or a waiter, whose token is 0. */
    record Claim(String name, String owner, long token) {}

    /** Holders and waiters, by owner. */
    final Map<String, Lock> requests = new HashMap<>();
    final String channel = "__session__:" + UUID.randomUUID().toString().replace("-", "");

    private final Session session;
    private final Cluster cluster;
    private final Set<Claim> abandoned = ConcurrentHashMap.newKeySet();
    /** Rings when the cluster may know more than this process. */
    private final Bell doubt = new Bell();
    private volatile boolean isSubscribed;
    /** Whether the user may not receive lock events. */
    private volatile boolean isDeaf;
    private long serial;

    Ledger(Session session) {
        this.session = session;
        cluster = session.cluster;
    }

    /** Adds a request, with an owner that no other has had or will have. */
    Lock enter(LockRequest terms) {
        synchronized (session.mutex) {
            Lock lock = new Lock(session, terms, terms.label + "#" + session.id + "." + ++serial);
            requests.put(lock.owner(), lock);
            if (mustPoll()) {
                doubt.ring();
            }
            return lock;
        }
    }

    /** Forgets a request. From now on, whatever the cluster has of it is given back. */
    void retire(Lock lock, boolean isLeftBehind) {
        synchronized (session.mutex) {
            session.use(false);
            if (requests.remove(lock.owner()) != null && isLeftBehind) {
                abandoned.add(lock.claim());
                doubt.ring();
            }
        }
    }

    /** Ends a wait or a grant. False if the grant had ended before. */
    boolean giveUp(Claim claim, long timeout) throws InterruptedException {
        long token = claim.token;
        if (token == 0) {
            List<String> cancel = List.of("LOCK.CANCEL", claim.name, claim.owner);
            token = new Call(cluster, timeout).send(cancel).checked().integer();
        }
        if (token != 0) {
            Call call = new Call(cluster, timeout);
            Reply reply = call.send(List.of("LOCK.RELEASE", claim.name, Long.toString(token)));
            if (reply.isError("FENCED")) {
                return call.wasUnknown; // The attempt whose reply was lost may have ended it.
            }
            reply.checked();
        }
        return true;
    }

    boolean isDeaf() {
        return isDeaf;
    }

    void noteDeafness() {
        isDeaf = true;
        doubt.ring();
    }

    /** Returns whether somebody has a use for the claim. */
    boolean noteClaim(String owner, long token) {
        synchronized (session.mutex) {
            Lock lock = requests.get(owner);
            return lock != null && lock.noteGrant(token);
        }
    }

    /** Receives lock events from the node that serves the client's calls. */
    void listen() throws InterruptedException {
        Members members = cluster.members;
        while (session.isAlive()) {
            try (Connection link = cluster.connect(members.nodes().get(0), cluster.patience)) {
                Reply reply = link.exchange(List.of(List.of("SUBSCRIBE", channel)));
                if (reply.isError("NOPERM")) {
                    noteDeafness();
                    break;
                }
                reply.checked();
                isSubscribed = true;
                doubt.ring();
                link.allow(Cluster.PATIENCE_MIN);
                while (members.leadsTo(link, members.nodes().get(0))) {
                    List<Reply> message = link.poll().list();
                    if (message.size() == 3 && !noteEvent(message.get(2).word().split(" ", 4))) {
                        doubt.ring();
                    }
                }
            } catch (IOException | WarlockException error) {
                // The audit polls until there is a subscription again.
            }
            isSubscribed = false;
            doubt.ring();
            Thread.sleep(Cluster.PATIENCE_MIN);
        }
    }

    /** Finds what the events have not told, and gives back what nobody wants. */
    void audit() throws InterruptedException {
        while (session.isAlive()) {
            Thread.sleep(POLL_EVERY);
            try {
                giveBack();
                compare();
                doubt.await(mustPoll() ? 0 : AUDIT_EVERY - POLL_EVERY);
            } catch (WarlockException error) {
                Thread.sleep(cluster.patience);
            }
        }
    }

    private boolean mustPoll() {
        synchronized (session.mutex) {
            return !requests.isEmpty() && (isDeaf || !isSubscribed);
        }
    }

    /** False if an event calls for a comparison with the cluster. */
    private boolean noteEvent(String[] words) {
        long token;
        try {
            token = words.length == 4 ? Long.parseLong(words[1]) : -1;
        } catch (NumberFormatException error) {
            return false;
        }
        switch (token < 0 ? "" : words[0]) {
            case "granted":
                return noteClaim(words[2], token);
            case "released", "expired", "forced", "withdrawn":
                synchronized (session.mutex) {
                    Lock lock = requests.get(words[2]);
                    if (lock != null) {
                        lock.noteEnd(token);
                    }
                }
                return true;
            default:
                return false;
        }
    }

    private void compare() throws InterruptedException {
        Map<Lock, Long> before = new HashMap<>();
        synchronized (session.mutex) {
            requests.values().forEach(it -> before.put(it, it.grant()));
        }
        Reply info = cluster.ask("SESSION.INFO", session.id);
        if (session.isEndedBy(info)) {
            return;
        }
        Map<String, Long> found = new HashMap<>();
        for (Reply entry : info.checked().field("locks").list()) {
            String owner = entry.field("owner").word();
            long token = entry.field("token").integer();
            List<Reply> names = entry.field("names").list();
            found.put(owner, token);
            if (!noteClaim(owner, token) && !names.isEmpty()
                    && abandoned.add(new Claim(names.get(0).word(), owner, token))) {
                doubt.ring();
            }
        }
        synchronized (session.mutex) {
            before.forEach((lock, believed) -> {
                Long token = found.get(lock.owner());
                if (token == null || believed != 0 && !believed.equals(token)) {
                    lock.noteEnd(believed);
                }
            });
        }
    }

    private void giveBack() throws InterruptedException {
        for (Claim claim : abandoned) {
            try {
                giveUp(claim, cluster.timeout);
            } catch (ServerException error) {
                // The cluster ends a wait when it takes the right away, but not a grant.
                if (claim.token != 0 && error.isDenied()) {
                    synchronized (session.mutex) {
                        if (requests.isEmpty()) {
                            session.end("it was closed to free a lock that its user may not free");
                        }
                    }
                    continue;
                }
            }
            abandoned.remove(claim); // If it is still there, the next comparison finds it.
        }
    }
}

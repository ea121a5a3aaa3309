package warlock;

import java.util.Collections;
import java.util.List;
import java.util.Optional;

/** One acquisition, until it has the lock. */
final class Contender {
    private final Warlock client;
    private final LockRequest terms;
    private final long wait;
    private final Moment began = Moment.now();
    private Lock lock;
    /** Whether the cluster may have the request. */
    private boolean mayBeKnown;

    Contender(Warlock client, LockRequest terms, long wait) {
        this.client = client;
        this.terms = terms;
        this.wait = Math.max(wait, 0);
    }

    Optional<Lock> acquire() throws InterruptedException {
        try {
            while (true) {
                try {
                    boolean isAnswered = ask();
                    if (await()) {
                        return Optional.of(lock);
                    } else if (isAnswered && began.age() >= wait && lock.session.isAlive()) {
                        return Optional.empty();
                    }
                } catch (UnavailableException error) {
                    if (began.age() >= wait) {
                        throw error;
                    }
                }
            }
        } finally {
            if (lock != null && lock.token() == 0) {
                lock.abandon(mayBeKnown);
            }
        }
    }

    /** False if the session has ended. */
    private boolean ask() throws InterruptedException {
        // A waiter whose session is lost has nothing to stop, so it joins the queue again.
        if (lock == null || !lock.session.isAlive()) {
            lock = client.session(false).ledger.enter(terms);
        }
        Ledger ledger = lock.session.ledger;
        lock.mustAsk = false;
        mayBeKnown = true;
        boolean listens = !ledger.isDeaf();
        Call call = new Call(client.cluster, client.cluster.timeout);
        Reply reply = call.send(request(listens));
        if (listens && reply.isError("NOPERM")) {
            reply = call.send(request(false));
            if (!reply.isError()) {
                ledger.noteDeafness();
            }
        }
        if (lock.session.isEndedBy(reply)) {
            return false;
        }
        mayBeKnown = !reply.isNil() || call.wasUnknown;
        ledger.noteClaim(lock.owner(), reply.checked().integer());
        return true;
    }

    private List<String> request(boolean listens) {
        List<String> names = terms.names;
        List<String> words = Words.wrap(
                terms.mode, "LOCK.ACQUIRE", names.get(0), lock.owner(), "SESSION", lock.session.id);
        if (wait > 0) {
            Collections.addAll(words, "QUEUE", "0");
        }
        if (listens) {
            Collections.addAll(words, "NOTIFY", lock.session.ledger.channel);
        }
        if (names.size() > 1) {
            words.add("ALSO");
            words.addAll(names.subList(1, names.size()));
        }
        return words;
    }

    /** Waits for news, and returns whether the lock is held. */
    private boolean await() throws InterruptedException {
        while (!lock.take()) {
            if (lock.mustAsk || !lock.session.isAlive() || began.age() >= wait) {
                return false;
            }
            lock.news.await(wait - began.age());
        }
        return true;
    }
}

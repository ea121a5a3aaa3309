package warlock;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** The holders and waiters of a session. The stream keeps them up to date. */
final class Contenders {
    private static final int UNCERTAIN_MAX = 10_000;

    private final Session session;
    private final Releaser releaser;
    private final Map<String, Contender> byOwner = new HashMap<>();
    /** Former contenders whose request may still arrive, and be granted with nobody to use it. */
    private final Map<String, Contender> uncertain = new LinkedHashMap<>();
    /** The number of contenders in `byOwner`, by the first name of their lock. */
    private final Map<String, Integer> byName = new HashMap<>();
    private long count;

    Contenders(Session session, Releaser releaser) {
        this.session = session;
        this.releaser = releaser;
    }

    /** Adds a contender, with an owner that no other has had or will have. */
    Contender add(LockRequest request) {
        synchronized (session.mutex) {
            // The first use of each `+` on strings takes the JVM milliseconds.
            String owner = new StringBuilder(64).append(request.label).append('#')
                    .append(session.id).append('.').append(++count).toString();
            boolean hasRival = byName.containsKey(request.names.get(0));
            Contender contender = new Contender(session, request, owner, hasRival);
            enter(contender);
            return contender;
        }
    }

    /** Forgets a contender, or has the releaser give back what the cluster may have of it. */
    void retire(Contender contender) {
        synchronized (session.mutex) {
            contender.isAbandoned = true;
            if (contender.mayBeQueued || contender.grant() != 0) {
                releaser.wake();
            } else if (remove(contender) && contender.isUncertain) {
                uncertain.put(contender.owner, contender);
                if (uncertain.size() > UNCERTAIN_MAX) {
                    Iterator<String> oldest = uncertain.keySet().iterator();
                    oldest.next();
                    oldest.remove();
                }
            }
            session.use(false);
        }
    }

    List<Contender> abandoned() {
        synchronized (session.mutex) {
            List<Contender> abandoned = new ArrayList<>();
            for (Contender contender : byOwner.values()) {
                if (contender.isAbandoned) {
                    abandoned.add(contender);
                }
            }
            return abandoned;
        }
    }

    /** Applies the reply to SESSION.WATCH. Later events may have been applied before. */
    void onSnapshot(Reply snapshot) {
        Map<String, Reply> listed = new HashMap<>();
        synchronized (session.mutex) {
            for (Reply it : snapshot.field("requests").list()) {
                listed.put(it.at(0).raw(), it);
                onGrant(it.at(0).raw(), it.at(1).integer(), it.at(2).integer(), Reply.NIL);
            }
            for (Contender contender : List.copyOf(byOwner.values())) {
                Reply request = listed.getOrDefault(contender.owner, Reply.NIL);
                if (request.at(1).integer() == 0) {
                    contender.endThrough(snapshot.field("last-token").integer());
                }
                if (request.isNil()) {
                    contender.onWithdrawal();
                }
                retireIfEnded(contender);
            }
        }
    }

    /** Applies a push: "session", id, event, owner, token, time, cause, user, reason, values. */
    void onEvent(Reply push) {
        if (!push.at(0).raw().equals("session") || push.at(1).integer() != session.id) {
            return;
        }
        String event = push.at(2).raw();
        String owner = push.at(3).raw();
        long token = push.at(4).integer();
        synchronized (session.mutex) {
            Contender contender = byOwner.get(owner);
            if (event.equals("over")) {
                session.end("outage", describeEnd(push));
            } else if (event.equals("granted")) {
                onGrant(owner, token, push.at(5).integer(), push.at(9));
            } else if (contender != null && event.equals("withdrawn")) {
                if (push.at(6).raw().equals("done")) {
                    contender.isDone = true;
                }
                contender.onWithdrawal();
            } else if (contender != null && event.equals("ended")) {
                contender.onEnd(token, describeEnd(push), push.at(6).raw().equals("released"));
                retireIfEnded(contender);
            }
        }
    }

    // The callers of the remaining methods hold the session's mutex.

    int size() {
        return byOwner.size();
    }

    void checkHolds() {
        if (!byOwner.isEmpty()) {
            byOwner.values().forEach(Contender::checkHold);
        }
    }

    void loseAll(String reason) {
        byOwner.values().forEach(it -> it.lose(reason));
    }

    private void enter(Contender contender) {
        byName.put(contender.name(), byName.getOrDefault(contender.name(), 0) + 1);
        session.resumeChecks();
        byOwner.put(contender.owner, contender);
    }

    private boolean remove(Contender contender) {
        if (byOwner.remove(contender.owner) == null) {
            return false;
        }
        int others = byName.get(contender.name()) - 1;
        if (others == 0) {
            byName.remove(contender.name());
        } else {
            byName.put(contender.name(), others);
        }
        return true;
    }

    private void onGrant(String owner, long token, long time, Reply values) {
        if (uncertain.containsKey(owner)) {
            enter(uncertain.remove(owner));
        }
        Contender contender = byOwner.get(owner);
        if (contender != null) {
            contender.onGrant(token, time, values);
            if (contender.isAbandoned) {
                releaser.wake();
            }
        }
    }

    /** The application need not close a lock that it has lost. */
    private void retireIfEnded(Contender contender) {
        if (contender.token() != 0 && contender.grant() != contender.token()) {
            retire(contender);
        }
    }

    private static String describeEnd(Reply push) {
        String cause = push.at(6).raw();
        String user = push.at(7).raw();
        String reason = push.at(8).raw();
        return switch (cause) {
            case "forced" -> "it was force-released";
            case "released" -> "another client has released it";
            case "overdue" -> Contender.OVERDUE;
            case "session-expired" -> "the session has expired";
            case "session-closed" -> "the session was closed";
            default -> "the cluster has ended it as " + Arguments.quote(cause);
        } + (user.isEmpty() ? "" : " by " + Arguments.quote(user))
                + (reason.isEmpty() ? "" : ": " + Arguments.quote(reason));
    }
}

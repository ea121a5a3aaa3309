package warlock;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The grants of a client by each of their names, so that a nested request finds the outer hold. */
final class Holders {
    private final Map<String, List<Contender>> byName = new HashMap<>();

    synchronized void add(Contender holder) {
        for (String name : holder.request.names) {
            List<Contender> holders = byName.get(name);
            if (holders == null) {
                holders = new ArrayList<>(1);
                byName.put(name, holders);
            }
            holders.add(holder);
        }
    }

    synchronized void remove(Contender holder) {
        for (String name : holder.request.names) {
            List<Contender> holders = byName.get(name);
            if (holders != null && holders.remove(holder) && holders.isEmpty()) {
                byName.remove(name);
            }
        }
    }

    /** The grants of a name that this thread has taken. It may have handed them to others. */
    synchronized List<Contender> ofThisThread(String name) {
        List<Contender> holders = byName.get(name);
        if (holders == null) {
            return List.of();
        }
        List<Contender> own = new ArrayList<>();
        for (Contender holder : holders) {
            if (holder.waiter == Thread.currentThread()) {
                own.add(holder);
            }
        }
        return own;
    }
}

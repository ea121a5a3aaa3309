package warlock;

import java.time.Duration;
import java.util.Locale;
import java.util.Optional;

/** The wait for a lock has ended without it. */
public final class LockBusyException extends WarlockException {
    private static final long serialVersionUID = 1;

    private final String owner;
    private final Duration heldFor;

    LockBusyException(String name) {
        super("lock " + Arguments.quote(name) + " was not free in time", null);
        owner = null;
        heldFor = null;
    }

    LockBusyException(String name, String owner, long milliseconds) {
        this(owner, milliseconds, String.format(Locale.ROOT,
                "lock %s is busy: %s has held it for %.3f s",
                Arguments.quote(name), Arguments.quote(owner), milliseconds / 1e3));
    }

    LockBusyException(String owner, long milliseconds, String message) {
        super(message, null);
        this.owner = Arguments.decode(owner);
        heldFor = Duration.ofMillis(milliseconds);
    }

    /** The oldest holder. Empty if the lock has none by now, or the cluster is silent. */
    public Optional<String> owner() {
        return Optional.ofNullable(owner);
    }

    /** The time since that holder's grant. */
    public Optional<Duration> heldFor() {
        return Optional.ofNullable(heldFor);
    }
}

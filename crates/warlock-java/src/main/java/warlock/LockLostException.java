package warlock;

/** A lock or a session has ended. Stop the work that it protects. */
public final class LockLostException extends WarlockException {
    private static final long serialVersionUID = 1;

    LockLostException(String message) {
        super(message, null);
    }
}

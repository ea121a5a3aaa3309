package warlock;

/** The base of the exceptions that the cluster or the way to it can cause. */
public abstract class WarlockException extends RuntimeException {
    private static final long serialVersionUID = 1;

    WarlockException(String message, Throwable cause) {
        super(message, cause);
    }
}

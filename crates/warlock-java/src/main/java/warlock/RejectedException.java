package warlock;

/** TLS or the login fails, or the server is too old or not a node of this cluster. */
public final class RejectedException extends WarlockException {
    private static final long serialVersionUID = 1;

    RejectedException(String message, Throwable cause) {
        super(message, cause);
    }
}

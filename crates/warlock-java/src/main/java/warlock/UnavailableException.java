package warlock;

/** No node has served within the timeout. The command was not executed. */
public final class UnavailableException extends WarlockException {
    private static final long serialVersionUID = 1;

    UnavailableException(String reasons) {
        super("no node serves: " + reasons, null);
    }
}

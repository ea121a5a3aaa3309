package warlock;

/**
 * The command may have been executed. It cannot take effect after the next guarded command of this
 * client, so a guarded read tells what it did.
 */
public final class OutcomeUnknownException extends WarlockException {
    private static final long serialVersionUID = 1;

    OutcomeUnknownException(String reason) {
        super("the command may have been executed: " + reason, null);
    }
}

package warlock;

/** A write of a section has failed, and the others stay. The cause is its error. */
public final class PartialCommitException extends WarlockException {
    private static final long serialVersionUID = 1;

    PartialCommitException(int number, ServerException cause) {
        super("write " + number + " has failed, and the others stay: " + cause.getMessage(), cause);
    }
}

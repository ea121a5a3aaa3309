package warlock;

/**
 * A write of a section has failed, and the others stay, because the cluster's backend is `redis`,
 * which cannot undo them. The cause is the error of that write.
 */
public final class PartialCommitException extends WarlockException {
    private static final long serialVersionUID = 1;

    PartialCommitException(int number, ServerException cause) {
        super("write " + number + " has failed, and the others stay: " + cause.getMessage(), cause);
    }
}

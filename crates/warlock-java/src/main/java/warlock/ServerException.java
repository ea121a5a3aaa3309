package warlock;

import java.util.List;
import java.util.OptionalInt;

/** An error reply of the cluster. */
public final class ServerException extends WarlockException {
    private static final long serialVersionUID = 1;

    private final int failedWrite;

    ServerException(String reply) {
        super(reply, null);
        failedWrite = 0;
    }

    /** The error that has aborted a section. The number is 0 if no single write is the cause. */
    ServerException(String reply, int failedWrite) {
        super(reply + " (" + (failedWrite == 0 ? "the commit" : "write " + failedWrite)
                + " has failed, so the section has written nothing)", null);
        this.failedWrite = failedWrite;
    }

    /** The write that has aborted a section, counted from 1. Nothing was written then. */
    public OptionalInt failedWrite() {
        return failedWrite == 0 ? OptionalInt.empty() : OptionalInt.of(failedWrite);
    }

    /** The first word of the reply, such as WRONGTYPE. */
    public String code() {
        return getMessage().split(" ", 2)[0];
    }

    /** Whether the login is wrong, or the user lacks a right. */
    public boolean isDenied() {
        return List.of(Reply.DENIALS).contains(code());
    }
}

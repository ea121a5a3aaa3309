package warlock;

import java.util.List;

/** An error reply of the cluster. */
public final class ServerException extends WarlockException {
    private static final long serialVersionUID = 1;

    ServerException(String reply) {
        super(reply, null);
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

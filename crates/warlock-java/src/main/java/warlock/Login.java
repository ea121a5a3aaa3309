package warlock;

import javax.net.ssl.SSLContext;

/**
 * The credentials for any node. An absent user or password is empty, and `tls` is null without TLS.
 */
record Login(String user, String password, SSLContext tls, boolean hasCa, boolean hasKey) {
    boolean exposesPassword() {
        return tls == null && !password.isEmpty();
    }

    /** Whether this login lacks TLS, a CA or a proof of identity that the other one has. */
    boolean isWeakerThan(Login other) {
        return tls == null && other.tls != null || !hasCa && other.hasCa
                || !hasProof() && other.hasProof();
    }

    private boolean hasProof() {
        return hasKey || !password.isEmpty();
    }

    @Override
    public String toString() {
        return user;
    }
}

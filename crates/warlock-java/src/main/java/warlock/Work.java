package warlock;

/**
 * What runs under a lock.
 *
 * @param <A> the lock or the section
 * @param <T> the result
 * @param <E> the checked exception, if there is one
 */
@FunctionalInterface
public interface Work<A, T, E extends Exception> {
    /** Does all the work before it returns. */
    T apply(A held) throws E, InterruptedException;
}

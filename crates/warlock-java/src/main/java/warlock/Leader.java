package warlock;

/**
 * The holder of an election's lock.
 *
 * @param candidate the name that it has campaigned under
 * @param token the fencing token of its lock
 */
public record Leader(String candidate, long token) {}

/** The rules of the queue. Every page runs them on the same calls, in the same order. */

export interface Ticket {
  /**
   * `DEVICE:RANDOM`. The first part lets a reloaded page find its ticket. The second keeps a late
   * call from acting on a later ticket of the same device.
   */
  id: string;
  name: string;
  question: string;
}

export interface Queue {
  current: Ticket | null;
  waiting: Ticket[];
}

const WAITING_MAX = 1000;

export const deviceOf = (id: string): string => id.split(':')[0]!;

export const version = 1;

export const init: Queue = { current: null, waiting: [] };

export const operations = {
  join(queue: Queue, ticket: Ticket): void {
    // Any page can send anything, so the rules check it.
    const text = (value: unknown, most: number) =>
      typeof value === 'string' ? value.trim().slice(0, most) : '';
    const [id, name] = [text(ticket.id, 40), text(ticket.name, 40)];
    if (!id || !name) throw new Error('Enter your name.');
    if (queue.waiting.length === WAITING_MAX) throw new Error('The queue is full.');
    if (queue.waiting.some((it) => deviceOf(it.id) === deviceOf(id))) return;
    queue.waiting.push({ id, name, question: text(ticket.question, 200) });
  },

  leave(queue: Queue, id: string): void {
    queue.waiting = queue.waiting.filter((ticket) => ticket.id !== id);
  },

  /** Calls the first person while nobody is served. A late call does not call somebody else. */
  first(queue: Queue, id: string): void {
    if (!queue.current && queue.waiting[0]?.id === id) queue.current = queue.waiting.shift()!;
  },

  /** Ends the turn of the named ticket, so two clicks at the same time call only one person. */
  next(queue: Queue, ended: string | null): void {
    if ((queue.current?.id ?? null) === ended) queue.current = queue.waiting.shift() ?? null;
  },
};

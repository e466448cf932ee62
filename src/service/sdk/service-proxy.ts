import type { Subject } from '../../base/cluster/identity.ts'
import type { Generated } from './project-types.ts'

/** Options for a single call through the proxy. */
export interface CallOptions {
  /** Timeout in milliseconds. If you call from inside a method whose deadline is earlier, that deadline applies. Default: the node's `read_timeout`. */
  timeoutMs?: number
  /** Cancels the call when aborted. This also aborts `call.signal` in the called method, on whichever node it runs. */
  signal?: AbortSignal
  /**
   * Maximum number of retries after a failure in transit, when the method may already have run. Set this only if the method is safe to run
   * twice. Calls that definitely did not run are always retried on another instance. Default: 2 for idempotent methods, otherwise 0.
   */
  retries?: number
  /**
   * Makes the call on behalf of this subject (end user) instead of the subject of the current call. Requires `"permissions": { "subject": true
   * }` in `manifest.json`.
   */
  subject?: Subject
  /** Value to return if the call fails, or a function that receives the error and returns a value or throws. */
  fallback?: unknown
}

/** Options for a `later` call, which is queued as a task and retried until it succeeds. */
export interface LaterOptions extends Pick<CallOptions, 'subject' | 'signal'> {
  /** Delay in milliseconds before the first attempt. Default: 0. */
  delayMs?: number
  /** Prevents duplicates: the same ID for the same method gives the same task, for as long as that is kept. */
  id?: string
  /** The method's tasks with the same key run one at a time, in the order in which they were queued. */
  key?: string
  /**
   * An open transaction in the project's PostgreSQL: a client of `pg`, or a transaction of Drizzle, Knex or Postgres.js. The task exists only
   * if that commits. Await the call before you commit.
   */
  transaction?: object | undefined
}

/**
 * Calls services on this node or on other nodes. A service's name is first a key in the caller's p2p.yaml, and otherwise a name in the cluster.
 *
 * - `proxy.svc.method(params)` runs on this node if the service runs here, otherwise on the least busy healthy node.
 * - `proxy.svc.local.method(params)` runs on this node, `.remote` on any other, and `.coordinator` or `.worker` on a node with that role.
 * - `proxy.svc['worker-1'].method(params)` runs on the named node.
 * - `proxy.svc.later.method(params)` queues a task that is retried until it succeeds. Resolves to `{ task }` once the task is stored.
 *
 * The last name is always the method, so `proxy.svc.coordinator(params)` calls a method named `coordinator`.
 *
 * Each call takes the parameters and optional {@link CallOptions}, and resolves to the result. Results from other nodes pass through JSON. A
 * failed call rejects with an error whose `code` is listed in docs/reference/errors.md.
 *
 * A streaming method resolves to an async iterable: `for await (const line of await proxy.log.tail())`. Leaving the loop also closes the
 * stream on the other side.
 *
 * Calls made from inside a method inherit its subject, deadline, trace ID and cancellation.
 */
export interface ServiceProxy extends Generated<'services', AnyServices> {}

interface AnyServices {
  // Services and methods are known only at run time, and a narrower type would force strict code to check that each one exists. The
  // file from `p2p types` replaces this type.
  // oxlint-disable-next-line typescript/no-explicit-any
  readonly [service: string]: any
}

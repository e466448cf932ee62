import type { UserRole } from '../../base/cluster/identity.ts'
import type { Call } from '../../rpc/index.ts'
import { SERVICE_METHOD } from './symbols.ts'
import type { TopicPattern } from './project-types.ts'
import type { InputOf, OutputOf, Schema } from './schema.ts'
import type { ServiceRuntime } from './service-runtime.ts'
import type { RetryPolicy, Task } from './task.ts'

/** The second argument of every method. Provides the caller, deadline and trace of the call, and the service's runtime. */
export interface MethodCall extends Readonly<Call> {
  /** Aborted when the caller cancels the call or the deadline passes. */
  readonly signal: AbortSignal
  /** Span ID of this call (16 hex digits). Outgoing calls use it as their W3C Trace Context parent-id. */
  readonly spanId: string
  /**
   * The service's runtime, bound to this call. Its calls, tasks, events and log lines belong to this call even in a callback that a queue
   * runs later. Once the call has ended, they belong to no call and have no subject, so do not keep it for other calls.
   */
  readonly service: ServiceRuntime
  /** The task that is running the method, with its steps. They work only if the method was queued with `later`, or by an event. */
  readonly task: Task
}

/** Options of a callable method. */
export interface MethodOptions<
  Params extends Schema = Schema,
  Result extends Schema = Schema,
  Item extends Schema = Schema,
> {
  /** One-sentence summary, shown in OpenAPI, the CLI and the dashboard. */
  description: string
  /** Whether users and services of other projects may call the method. Default: false (only its own project). */
  public?: boolean
  /** Restricts the method to these services, named by their keys in p2p.yaml or their names in the cluster. Those of other projects also need `public: true`. Default: no restriction. */
  callers?: readonly string[]
  /** Minimum role a user needs to call this public method. Does not apply to nodes and services. Default: `operator`. */
  requiredRole?: UserRole
  /**
   * Calls the method for each event that matches these topics or topic prefixes (`orders.*`), with the event's data as parameters. Each event
   * goes to one instance of the service. The call is queued as a task and retried until it succeeds.
   */
  on?: TopicPattern | readonly TopicPattern[]
  /** How the method's tasks are retried. It does not apply to direct calls. */
  retry?: RetryPolicy
  /** The names that the method had before it was renamed. Calls and tasks under these names still reach it. */
  formerNames?: readonly string[]
  /**
   * Schema that validates the parameters. The method receives the parsed value. Positional parameters are mapped to the schema's keys in
   * order.
   */
  params?: Params
  /** Schema that validates the result. Fields that are not in the schema are not sent. */
  result?: Result
  /**
   * Whether the method streams its result. If true, it must be an async generator or return an async iterable. Each item is a JSON value or a
   * Uint8Array of at most 1 MiB.
   */
  stream?: boolean
  /** Schema that validates each item of a stream. Fields that are not in the schema are not sent. */
  item?: Item
  /** Maximum run time in milliseconds. For a stream, it limits the time between items, and for a task, between saved steps. Default: 30,000. */
  timeoutMs?: number
  /** Whether the method is safe to run twice. If true, a call that fails in transit is retried, on another instance if possible. */
  idempotent?: boolean
  /**
   * Caches each result for this many milliseconds. A result is reused only for the same parameters, subject (end user) and caller. Default: 0
   * (no caching).
   */
  cacheTtlMs?: number
  /**
   * Gives every caller and end user the same cached result. The method then runs for nobody in particular: its call has no subject, and its
   * caller is `anonymous`. Requires `cacheTtlMs`. Default: false.
   */
  sharedCache?: boolean
  /**
   * Rate limit for each caller on each node. `perMinute` is the sustained rate, and `burst` the number of calls allowed at once. Default:
   * unlimited.
   */
  rate?: { perMinute: number; burst: number }
  /** Maximum number of concurrent calls on each node. Additional calls are queued. Default: unlimited. */
  concurrency?: number
  /** Maximum number of calls queued once `concurrency` is reached. Additional calls are rejected. Default: 100. */
  queue?: number
}

/** A method for `defineService`: its options and its handler. */
export interface MethodDefinition<Params extends Schema = Schema, Result extends Schema = Schema>
  extends MethodOptions<Params, Result> {
  stream?: false
  item?: never
  handler(params: OutputOf<Params>, call: MethodCall): InputOf<Result> | Promise<InputOf<Result>>
}

/** A streaming method for `defineService`: `async *handler(params, call) { yield … }`. */
export interface StreamDefinition<Params extends Schema = Schema, Item extends Schema = Schema>
  extends MethodOptions<Params, Schema, Item> {
  stream: true
  result?: never
  handler(
    params: OutputOf<Params>,
    call: MethodCall,
  ): AsyncIterable<InputOf<Item>> | Promise<AsyncIterable<InputOf<Item>>>
}

export interface AnyMethodDefinition extends MethodOptions {
  handler(params: never, call: MethodCall): unknown
}

/**
 * Any handler. With a result other than `any`, the compiler would infer the handler's result at once, which it cannot do while two services
 * refer to each other.
 */
// oxlint-disable-next-line typescript/no-explicit-any
type HandlerOf<Params extends Schema> = (params: OutputOf<Params>, call: MethodCall) => any

/**
 * Defines a method for `defineService`, inferring the handler's types from the schemas. Returns the definition unchanged. `~handler` exists
 * only as a type, from which the file of `p2p types` takes a result without a schema.
 */
export function method<
  Params extends Schema = Schema<Record<string, unknown>>,
  Handler extends HandlerOf<Params> = HandlerOf<Params>,
>(
  definition: MethodOptions<Params> & { stream?: false; result?: never; item?: never; handler: Handler },
): MethodDefinition<Params> & { readonly '~handler'?: Handler }
export function method<Params extends Schema = Schema<Record<string, unknown>>, Result extends Schema = Schema>(
  definition: MethodDefinition<Params, Result>,
): MethodDefinition<Params, Result>
export function method<
  Params extends Schema = Schema<Record<string, unknown>>,
  Item extends Schema = Schema,
  Yielded extends InputOf<Item> = InputOf<Item>,
>(
  definition: MethodOptions<Params, Schema, Item> & {
    stream: true
    result?: never
    handler(params: OutputOf<Params>, call: MethodCall): AsyncIterable<Yielded> | Promise<AsyncIterable<Yielded>>
  },
): StreamDefinition<Params, Item> & { readonly '~handler'?: () => AsyncIterable<Yielded> }
export function method(definition: AnyMethodDefinition): AnyMethodDefinition {
  return definition
}

/**
 * Marks a method of a service class as callable. Only marked methods can be called, and an override must be marked again. Works as a standard
 * decorator (TC39 stage 3) and with `experimentalDecorators`.
 * @example
 * ```ts
 * @serviceMethod({ description: 'Greets', public: true, params: z.object({ name: z.string() }) })
 * async greet({ name }: { name: string }) { return { text: `Hello ${name}` } }
 * ```
 */
export function serviceMethod<Params extends Schema = Schema<never>, Item extends Schema = Schema>(
  options: MethodOptions<Params, Schema, Item> & { stream: true },
): MethodDecorator<OutputOf<Params>, AsyncIterable<InputOf<Item>> | Promise<AsyncIterable<InputOf<Item>>>>
export function serviceMethod<Params extends Schema = Schema<never>, Result extends Schema = Schema>(
  options: MethodOptions<Params, Result> & { stream?: false },
): MethodDecorator<OutputOf<Params>, InputOf<Result> | Promise<InputOf<Result>>>
export function serviceMethod(
  options: MethodOptions,
): (method: object, context: ClassMethodDecoratorContext | string | symbol, descriptor?: object) => void {
  return (method, context, descriptor) => {
    if (typeof context !== 'object') {
      const { value } = (descriptor ?? {}) as PropertyDescriptor
      // The first argument is the class itself only for static members.
      if (typeof value !== 'function' || typeof method === 'function') {
        throw new TypeError(`@serviceMethod can only be applied to public instance methods, not to ${String(context)}`)
      }
      Object.defineProperty(value, SERVICE_METHOD, { value: options })
      return
    }
    if (context.kind !== 'method' || context.static || context.private) {
      throw new TypeError(
        `@serviceMethod can only be applied to public instance methods, not to ${context.kind} ${String(context.name)}`,
      )
    }
    Object.defineProperty(method, SERVICE_METHOD, { value: options })
  }
}

/** Decorator for a method that takes `Params` and returns `Returned`. */
export interface MethodDecorator<Params, Returned> {
  (method: (params: Params, call: MethodCall) => Returned, context: ClassMethodDecoratorContext): void
  /** Signature used with `experimentalDecorators`. */
  (
    service: object,
    name: string | symbol,
    descriptor: TypedPropertyDescriptor<(params: Params, call: MethodCall) => Returned>,
  ): void
}

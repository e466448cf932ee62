import type { BaseService } from './base-service.ts'
import type { ServiceDefinition } from './define-service.ts'
import type { Received, ReceivedItem, Sent } from './json-types.ts'
import type { InputOf, OutputOf, Schema } from './schema.ts'
import type { CallOptions, LaterOptions } from './service-proxy.ts'

/** The parameters may be omitted if all of them are optional. */
type Arguments<Params> = object extends Params
  ? [params?: Params, options?: CallOptions]
  : [params: Params, options?: CallOptions]

type SchemaIn<Method, Key extends 'params' | 'result' | 'item'> = Method extends { [K in Key]?: infer LookupResult }
  ? Extract<LookupResult, Schema>
  : never

type ParamsOf<Method> = [SchemaIn<Method, 'params'>] extends [never]
  ? object
  : Sent<InputOf<SchemaIn<Method, 'params'>>>

type OutcomeOf<Method> = Method extends { stream: true }
  ? AsyncIterable<
      [SchemaIn<Method, 'item'>] extends [never] ? unknown : ReceivedItem<OutputOf<SchemaIn<Method, 'item'>>>
    >
  : [SchemaIn<Method, 'result'>] extends [never]
    ? unknown
    : Received<OutputOf<SchemaIn<Method, 'result'>>>

type DefinedMethods<Methods> = {
  readonly [Name in keyof Methods]: (...call: Arguments<ParamsOf<Methods[Name]>>) => Promise<OutcomeOf<Methods[Name]>>
}

/** Includes all methods of the class, because the type system cannot tell which methods are marked with `@serviceMethod`. */
type ClassMethods<Service> = {
  readonly [Name in Exclude<keyof Service, keyof BaseService> as Service[Name] extends (...args: never) => unknown
    ? Name
    : never]: Service[Name] extends () => infer Returned
    ? (params?: object, options?: CallOptions) => Promise<Outcome<Returned>>
    : Service[Name] extends (params: infer Params, ...rest: never) => infer Returned
      ? (...call: Arguments<Sent<Params>>) => Promise<Outcome<Returned>>
      : never
}

/** For a generator method, the caller receives an async iterable. */
type Outcome<Returned> =
  Awaited<Returned> extends AsyncIterable<infer Item> ? AsyncIterable<ReceivedItem<Item>> : Received<Awaited<Returned>>

type MethodsOf<Source> =
  Source extends ServiceDefinition<infer Methods>
    ? DefinedMethods<Methods>
    : Source extends abstract new (
          ...args: never
        ) => infer Service
      ? ClassMethods<Service>
      : Source extends BaseService
        ? ClassMethods<Source>
        : never

/** What the caller of a method without a `result` or `item` schema gets. `Module` is the type of the service's `main.ts`. */
export type ResultOf<Module, Name extends string> = Module extends { default: { methods: Record<Name, infer Method> } }
  ? '~handler' extends keyof Method
    ? OutcomeOfHandler<NonNullable<Method['~handler']>>
    : unknown
  : Module extends
        | { Run: { prototype: Record<Name, infer Handler> } }
        | { default: { prototype: Record<Name, infer Handler> } }
    ? OutcomeOfHandler<Handler>
    : unknown

type OutcomeOfHandler<Handler> = Handler extends (...args: never) => infer Returned
  ? unknown extends Awaited<Returned>
    ? Awaited<Returned>
    : [Awaited<Returned>] extends [void]
      ? unknown
      : Outcome<Returned>
  : unknown

/**
 * A typed client for a service, including the targets of {@link ServiceProxy}. `Source` is the type of the `defineService` result or of the
 * service class.
 * @example const inventory = call.service.proxy.inventory as ServiceClient<typeof inventoryService>
 * @example const greeter = this.proxy.greeter as ServiceClient<typeof Run>; await greeter['edge-17'].greet({ name: 'Ada' })
 */
export type ServiceClient<Source> = MethodsOf<Source> & Targets<MethodsOf<Source>> & ServiceTasks<MethodsOf<Source>>

/** The same methods, queued as tasks and retried until they succeed. */
export interface ServiceTasks<Methods> {
  readonly later: {
    readonly [Name in keyof Methods]: Methods[Name] extends (
      ...call: infer Call extends [unknown?, CallOptions?]
    ) => void
      ? (...call: KeptCall<Call>) => Promise<{ task: string }>
      : never
  }
}

type KeptCall<Call extends [unknown?, CallOptions?]> = Call extends [unknown, CallOptions?]
  ? [params: Call[0], options?: LaterOptions]
  : [params?: Call[0], options?: LaterOptions]

interface Targets<Methods> {
  readonly local: Methods
  readonly remote: Methods
  readonly coordinator: Methods
  readonly worker: Methods
  readonly [nodeId: string]: Methods
}

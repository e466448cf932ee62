import { isServiceName } from '../../base/services/service-name.ts'
import { isMethodName } from '../../rpc/index.ts'
import type { ServiceMetricsSnapshot } from './descriptor.ts'
import type { Manifest } from './manifest.ts'
import { checkMethodOptions, loadError } from './method-descriptor.ts'
import type { AroundCall } from '../sdk/around-call.ts'
import type { BaseService } from '../sdk/base-service.ts'
import { ATTACH, SERVICE_CLASS, SERVICE_DEFINITION, SERVICE_METHOD } from '../sdk/symbols.ts'
import type { ConfigSchema } from '../sdk/define-config.ts'
import { defineService, type ServiceDefinition } from '../sdk/define-service.ts'
import type { MethodCall, MethodOptions } from '../sdk/method.ts'
import type { ServiceProxy } from '../sdk/service-proxy.ts'
import type { ServiceRuntime, SettingsChange } from '../sdk/service-runtime.ts'
import type { WebHandlers } from '../sdk/web-call.ts'
import { untilSuspended } from '../tasks/task-replay.ts'

/** A method as its author wrote it. */
export interface LoadedMethod {
  name: string
  options: MethodOptions
  invoke: (params: unknown, call: MethodCall) => unknown
}

/** A service's code as the node uses it, whether it was written as a class or with `defineService`. */
export interface LoadedService {
  readonly methods: readonly LoadedMethod[]
  /** Undefined if the service has no HTTP handlers. */
  readonly web?: WebHandlers | undefined
  /** Set if the code runs in another process. `poll` resolves when that responds, and updates `metrics`. */
  readonly remote?: { poll(): Promise<void>; metrics(): ServiceMetricsSnapshot }
  initialize(): void | Promise<void>
  cleanup(): void | Promise<void>
  reconfigure(change: SettingsChange): void | Promise<void>
  /** Called after `initialize`, because `initialize` may change these values. */
  info(): { version: string; description: string; metadata: Record<string, unknown> }
}

/** A service whose module is loaded but which has not been created yet. */
export interface ServiceSource {
  name: string
  /** Schema of the service's configuration. */
  config: ConfigSchema | undefined
  create(runtime: ServiceRuntime, proxy: ServiceProxy): LoadedService
}

/** The class that `main` exports under the name `Run`. */
export type RunClass = (new (
  serviceName: string,
  proxyClient?: ServiceProxy,
) => BaseService) & { SERVICE_NAME?: unknown; CONFIG?: unknown }

/**
 * Finds the service among the exports of `main`: either a default export from `defineService` or a class named `Run`.
 * @param folderName fallback name for a class that does not set one
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if there is no valid service
 */
export function sourceOfModule(
  exports: Record<string, unknown>,
  manifest: Manifest,
  folderName: string,
): ServiceSource {
  const { Run: named, default: fallback } = exports
  const exported = isDefinition(fallback) ? fallback : (named ?? fallback)
  const source = isFetcher(exported)
    ? sourceOfDefinition(definitionOf(exported, manifest, folderName))
    : sourceOf(exported, manifest, folderName)
  if (manifest.name !== undefined && manifest.name !== source.name) {
    throw loadError(
      `the service is named ${manifest.name} in manifest.json but ${source.name} in its code. Use the same name in both places`,
    )
  }
  const { version } = manifest
  return version === undefined
    ? source
    : { ...source, create: (...tools) => withVersion(source.create(...tools), version) }
}

/** Returns the name that `p2p deploy --name` gave to the service that the code calls `name`. */
function deployedName<Name>(name: Name, { name: deployed, renamedFrom }: Manifest): Name | string {
  return renamedFrom !== undefined && deployed !== undefined ? deployed : name
}

/** Overrides the version in the code with the version in the manifest, which the deployment also uses. */
function withVersion(service: LoadedService, version: string): LoadedService {
  return { ...service, info: () => ({ ...service.info(), version }) }
}

/**
 * Returns the service source for a `defineService` result or a subclass of `BaseService`.
 * @param nameOfClass fallback name for a class that does not set one
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if the value is not a valid service
 */
export function sourceOf(value: unknown, manifest: Manifest, nameOfClass: string): ServiceSource {
  if (!isDefinition(value)) return sourceOfClass(value, manifest, nameOfClass)
  return sourceOfDefinition({ ...value, name: deployedName(value.name, manifest) })
}

/** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a name is invalid */
export function sourceOfDefinition(definition: ServiceDefinition): ServiceSource {
  checkServiceName(definition.name)
  const methods = Object.entries(definition.methods).map(([name, method]): LoadedMethod => {
    checkMethod(definition.name, name, method)
    const handler = method.handler.bind(method) as LoadedMethod['invoke']
    return { name, options: method, invoke: handler }
  })
  const { version, description, metadata = {} } = definition
  const surrounded = surround(definition.name, methods, definition.aroundCall?.bind(definition))
  return {
    name: definition.name,
    config: configOf(definition.config, 'config'),
    create: (runtime) => ({
      methods: surrounded,
      web: webOf(definition),
      initialize: () => definition.initialize?.(runtime),
      cleanup: () => definition.cleanup?.(runtime),
      reconfigure: (change) => definition.reconfigure?.(runtime, change),
      info: () => ({ version: version ?? '', description, metadata }),
    }),
  }
}

function sourceOfClass(value: unknown, manifest: Manifest, folderName: string): ServiceSource {
  if (typeof value !== 'function') {
    throw loadError(
      'no service exported. Export a class Run that extends BaseService. Alternatively, make the default export either the result of defineService or an object with a fetch method',
    )
  }
  const Run = value as RunClass
  if (!(SERVICE_CLASS in (Run.prototype ?? {})))
    throw loadError('class Run must extend BaseService from p2p-core/service')
  // A deployed service's directory is named after the bundle's digest, but the manifest always contains the service's name.
  const name = deployedName(Run.SERVICE_NAME ?? manifest.name ?? folderName, manifest)
  if (typeof name !== 'string') throw loadError('static SERVICE_NAME of class Run must be a string')
  checkServiceName(name)
  return {
    name,
    config: configOf(Run.CONFIG, 'static CONFIG'),
    create(runtime, proxy) {
      const service = new Run(name, proxy)
      service[ATTACH](runtime)
      return {
        methods: surround(name, markedMethods(service, name), ownAroundCall(service)),
        // Without `web` in the manifest, a method named `fetch` or `serve` is an ordinary method.
        web: manifest.web && webOf(service as WebHandlers),
        initialize: () => service.initialize(),
        cleanup: () => service.cleanup(),
        reconfigure: (change) => service.reconfigure(change),
        info: () => ({
          version: text(service.info.version),
          description: text(service.info.description) || (manifest.description ?? ''),
          metadata: service.info.metadata,
        }),
      }
    },
  }
}

/** Validates the configuration schema, because a service written in JavaScript may set it to any value. */
function configOf(value: unknown, member: string): ConfigSchema | undefined {
  const schema = value as Partial<ConfigSchema> | null | undefined
  if (schema === undefined || typeof schema?.of === 'function') return schema as ConfigSchema | undefined
  throw loadError(`${member} must be created with defineConfig`)
}

/** Returns the methods marked with `serviceMethod`, including inherited ones. An unmarked override is not callable. */
function markedMethods(service: object, serviceName: string): LoadedMethod[] {
  const methods = new Map<string, LoadedMethod | undefined>()
  for (let level: unknown = Object.getPrototypeOf(service); level; level = Object.getPrototypeOf(level)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(level))) {
      if (methods.has(name)) continue
      methods.set(
        name,
        typeof value === 'function' ? markedMethod(service, serviceName, name, value as MarkedMethod) : undefined,
      )
    }
  }
  return [...methods.values()].filter((method) => method !== undefined)
}

type MarkedMethod = ((params: unknown, call: MethodCall) => unknown) & { [SERVICE_METHOD]?: MethodOptions }

function markedMethod(
  service: object,
  serviceName: string,
  name: string,
  value: MarkedMethod,
): LoadedMethod | undefined {
  const options = value[SERVICE_METHOD]
  if (!options) return undefined
  checkMethod(serviceName, name, options)
  return { name, options, invoke: value.bind(service) }
}

/** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a cached result would bypass the checks in `aroundCall` */
function surround(service: string, methods: LoadedMethod[], aroundCall: AroundCall | undefined): LoadedMethod[] {
  if (!aroundCall) return methods
  return methods.map(({ name, options, invoke }) => {
    if (options.cacheTtlMs) {
      throw loadError(
        `method ${name} of service ${service} sets cacheTtlMs, but cached results would bypass aroundCall. Remove cacheTtlMs or aroundCall`,
      )
    }
    const surrounded: LoadedMethod['invoke'] = (params, call) =>
      aroundCall({ method: name, params, call }, () => untilSuspended(call.task, Promise.try(invoke, params, call)))
    return { name, options, invoke: surrounded }
  })
}

/**
 * Returns undefined if the class does not override `aroundCall`. This check also works for a service that bundles its own instance of
 * `BaseService`.
 */
function ownAroundCall(service: BaseService): AroundCall | undefined {
  let base: object = service
  while (!Object.hasOwn(base, SERVICE_CLASS)) base = Object.getPrototypeOf(base) as object
  return service.aroundCall === (base as BaseService).aroundCall ? undefined : service.aroundCall.bind(service)
}

/** @returns undefined if the service has neither `fetch` nor `serve` */
function webOf(service: WebHandlers): WebHandlers | undefined {
  const has = (name: keyof WebHandlers): boolean => typeof service[name] === 'function'
  if (!has('fetch') && !has('serve')) return undefined
  return {
    ...(has('fetch') && { fetch: (request, call) => service.fetch?.(request, call) }),
    ...(has('serve') && { serve: (server, runtime) => service.serve?.(server, runtime) }),
  }
}

/** Returns the source for a static site, which has no code. */
export function sourceOfSite({ name, version = '', description = '' }: Manifest, folderName: string): ServiceSource {
  return sourceOfDefinition(defineService({ name: name ?? folderName, version, description, methods: {} }))
}

type Fetcher = Required<Pick<WebHandlers, 'fetch'>>

/** Whether the value is a Hono app or another object with a standard `fetch` handler. */
function isFetcher(value: unknown): value is Fetcher {
  return typeof value === 'object' && value !== null && !isDefinition(value) && webOf(value)?.fetch !== undefined
}

function definitionOf(app: Fetcher, { name, description = '' }: Manifest, folderName: string): ServiceDefinition {
  const fetch: Fetcher['fetch'] = (request, call) => app.fetch(request, call)
  return defineService({ name: name ?? folderName, description, methods: {}, fetch })
}

function isDefinition(value: unknown): value is ServiceDefinition {
  return typeof value === 'object' && value !== null && SERVICE_DEFINITION in value
}

export function checkServiceName(name: string): void {
  if (isServiceName(name)) return
  throw loadError(
    `invalid service name "${name}": expected 1 to 63 letters, digits, "_" or "-", starting with a letter`,
  )
}

export function checkMethodName(service: string, name: string): void {
  if (isMethodName(name)) return
  throw loadError(
    `invalid method name "${name}" in service ${service}: expected 1 to 63 letters, digits, "_" or "-", starting with a letter`,
  )
}

function checkMethod(service: string, name: string, options: MethodOptions): void {
  const method = `method ${name} of service ${service}`
  checkMethodName(service, name)
  if (RESERVED.has(name)) throw loadError(`${method}: this name is reserved for a built-in method. Choose another name`)
  checkMethodOptions(method, options)
}

/** Methods that the node adds to every service. */
export const RESERVED: ReadonlySet<string> = new Set(['ping', 'get_service_info'])

/** Accepts a value of any type, because services written in JavaScript are not type-checked. */
function text(value: unknown): string {
  return typeof value === 'string' ? value : ''
}

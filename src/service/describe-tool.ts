/* Prints the methods of the service in the working directory, for `p2p types`. Its configuration comes on standard input. The service does not start. */
import { text } from 'node:stream/consumers'
import { pathToFileURL } from 'node:url'
import { prepareToDescribe } from './definition/describe-schema.ts'
import { sourceOfModule } from './definition/loaded-service.ts'
import { describeMethod } from './definition/method-descriptor.ts'
import { standaloneRuntime } from './sdk/base-service.ts'
import type { ServiceProxy } from './sdk/service-proxy.ts'
import type { ServiceRuntime } from './sdk/service-runtime.ts'
import { ATTACH } from './sdk/symbols.ts'

const [main = ''] = process.argv.slice(2)
const config = await text(process.stdin)
const source = sourceOfModule(await import(pathToFileURL(main).href), {}, 'service')

// A constructor may read its configuration, and keep clients of other services.
const proxy: ServiceProxy = new Proxy({}, { get: (_, name) => (name === ATTACH ? runtime : proxy) })
const runtime: ServiceRuntime = { ...standaloneRuntime(source.name, proxy), config: JSON.parse(config) }

const { methods } = source.create(runtime, proxy)
await prepareToDescribe(methods.flatMap(({ options }) => [options.params, options.result, options.item]))

const described = methods.map(({ name, options }) => {
  const { description, params, result, item, isStream, topics } = describeMethod(source.name, name, options)
  return { name, description, params, result, item, stream: isStream, on: topics }
})
// The service's modules may have left timers or connections.
process.stdout.write(`\np2p-methods: ${JSON.stringify(described)}\n`, () => process.exit(0))

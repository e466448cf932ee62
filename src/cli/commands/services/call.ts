import type { Command } from '@commander-js/extra-typings'
import type { ApiMethodDetails } from '../../../api/types.ts'
import { didYouMean } from '../../../base/text/did-you-mean.ts'
import { CliError, codeOf, messageOf, RpcError, usageError } from '../../../base/errors.ts'
import { parseExactJson } from '../../../base/json/exact-number.ts'
import { describeJsonError } from '../../../base/json/json-text.ts'
import { parseDuration } from '../../../config/duration.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, collect, type FlagsOf, withReport } from '../../../client/options.ts'
import { type OutputFormat, show } from '../../../client/terminal/show.ts'
import { styler } from '../../../client/terminal/style.ts'
import { DEVELOPMENT_PROFILE, nameInDevelopment } from '../../develop/development-name.ts'
import { methodHelp } from '../../params/method-help.ts'
import { paramsFrom } from '../../params/params-from.ts'
import { callMethod, TIMEOUT_MS_MAX } from '../../../client/session/call-method.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { type DescribedService, findService } from '../../../client/session/find-service.ts'

type CallFlags = FlagsOf<typeof callCommand>

/** Merges positional parameters into the flags. The parameters are either `name=value` pairs or a single JSON document. */
function withParameters(flags: CallFlags, parameters: readonly string[]): CallFlags {
  const [first] = parameters
  if (first === undefined) return flags
  if (parameters.length === 1 && /^\s*[{[]/.test(first) && flags.params === undefined)
    return { ...flags, params: first }
  return { ...flags, param: [...(flags.param ?? []), ...parameters] }
}

export function register(command: Command, wrap: ActionWrapper): void {
  callCommand(command).action(
    wrap(async (cli, method: string | undefined, parameters: string[], flags: CallFlags) => {
      // Without a method there is nothing to look up, so show the command's own help.
      if (method === undefined) return command.help({ error: flags.help !== true })
      return call(cli, method, withParameters(flags, parameters))
    }),
  )
}

const callCommand = (command: Command) =>
  withReport(command.argument('[method]'))
    .helpOption(false)
    .usage('SERVICE/METHOD [name=value ...] [options]')
    .argument('[parameters...]')
    .option('--param <name=value>', 'set a parameter, same as a positional name=value (repeatable)', collect)
    .option('--params <json>', 'all parameters as a JSON object or array')
    .option(
      '--node <target>',
      'where to run the call: a node ID, "coordinator", "worker", "local" (the connected node) or "remote" (any other node)',
    )
    .option('--timeout <duration>', 'how long to wait, such as 10s or 2m')
    .option('--bytes', 'write a binary result as raw bytes')
    .option('-h, --help', 'show this help, or the parameters of SERVICE/METHOD')
    .addHelpText(
      'after',
      `
Examples:
  p2p call system/get_system_info
  p2p call system/get_system_info --help          list the method's parameters
  p2p call inventory/find text=ssd limit=5 --node worker-1
  p2p call invoices/pdf '{"id": 7}' --bytes > invoice.pdf
`,
    )

/** `p2p call SERVICE/METHOD` */
async function call(cli: CliContext, typed: string, flags: CallFlags): Promise<void> {
  const [written, method, ...rest] = typed.split('/')
  if (!written || !method || rest.length > 0) {
    const suggestion = /^[\w-]+[.: ][\w-]+$/.test(typed) ? typed.replace(/[.: ]/, '/') : 'system/get_system_info'
    throw usageError(`Invalid method "${typed}": expected SERVICE/METHOD, such as ${suggestion}`)
  }
  if (flags.param && flags.params !== undefined) {
    throw usageError('--param and --params cannot be used together')
  }
  const timeoutMs = timeoutOf(flags.timeout)
  const session = await connect(cli, flags)
  const service = flags.profile === DEVELOPMENT_PROFILE ? await nameInDevelopment(session, written) : written
  const name = `${service}/${method}`
  if (flags.help) {
    cli.output.write(
      methodHelp(service, await describe(session, service, method, flags.node), styler(cli.output, cli.environment)),
    )
    return
  }
  const params = flags.param
    ? paramsFrom(name, await describe(session, service, method, flags.node), flags.param)
    : parseParams(flags.params)
  const writeBytes = (value: unknown): void => void cli.output.write(bytesOf(name, value))
  const write = flags.bytes ? writeBytes : await itemWriter(cli, flags.output)
  const request = { method: name, params, node: flags.node, timeoutMs }
  const result = await callMethod(session, request, write).catch(async (error: unknown) => {
    if (!/^P2P_RPC_(METHOD_NOT_FOUND|ACCESS_DENIED)$/.test(codeOf(error) ?? '')) throw error
    // Nodes advertise only their public methods, so one that does not run the service takes a private method for a missing one.
    const described = await findService(session, service, flags.node, true).catch(() => undefined)
    const message = described && privateMethodText(described, method)
    throw message ? new RpcError('P2P_RPC_ACCESS_DENIED', message, { method: name }, { cause: error }) : error
  })
  if (result === undefined) return
  if (flags.bytes) return writeBytes(result)
  // A result can have any shape, so print JSON instead of a table.
  await show(cli, flags.output === 'table' ? 'json' : flags.output, result, () => '')
}

/** Returns a function that writes each streamed item as a JSON line or a YAML document. */
async function itemWriter(cli: CliContext, format: OutputFormat): Promise<(item: unknown) => void> {
  if (format !== 'yaml') return (item) => void cli.output.write(`${JSON.stringify(item)}\n`)
  const { stringify } = await import('yaml')
  return (item) => void cli.output.write(`---\n${stringify(item)}`)
}

/** Decodes a binary result, which is sent as base64. */
function bytesOf(method: string, value: unknown): Uint8Array {
  if (typeof value === 'string' && /^[A-Za-z0-9+/]*={0,2}$/.test(value)) return Buffer.from(value, 'base64')
  throw usageError(`${method} did not return binary data. Call it without --bytes`)
}

function timeoutOf(text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const timeoutMs = parseDuration(text)
  if (timeoutMs !== undefined && timeoutMs >= 1_000 && timeoutMs <= TIMEOUT_MS_MAX) return timeoutMs
  throw usageError(`Invalid --timeout "${text}": expected a duration from 1s to 10m`)
}

function parseParams(text: string | undefined): unknown {
  if (text === undefined) return undefined
  let params: unknown
  try {
    params = parseExactJson(text)
  } catch (error) {
    throw new CliError(
      'P2P_CLI_USAGE',
      error instanceof RangeError
        ? `--params: ${error.message}`
        : `--params is not valid JSON: ${describeJsonError(text) ?? messageOf(error)}`,
    )
  }
  if (typeof params === 'object' && params !== null) return params
  throw usageError('--params must be a JSON object or array')
}

async function describe(
  session: Session,
  service: string,
  method: string,
  node: string | undefined,
): Promise<ApiMethodDetails> {
  const described = await findService(session, service, node, true)
  const { method_details: methods } = described
  const found = methods.find((candidate) => candidate.name === method)
  if (found) return found

  const refusal = privateMethodText(described, method)
  if (refusal) throw new RpcError('P2P_RPC_ACCESS_DENIED', refusal, { method: `${service}/${method}` })

  const names = methods.map((candidate) => candidate.name)
  const suggestion = didYouMean(method, names)
  const more =
    suggestion === undefined ? `available methods: ${names.join(', ') || 'none'}` : `did you mean ${suggestion}?`
  throw usageError(`Service ${service} has no method "${method}"; ${more}`)
}

/** @returns undefined unless the method is private */
function privateMethodText({ info, private_method_details: methods }: DescribedService, method: string) {
  if (!methods?.some(({ name }) => name === method)) return undefined
  return `${info.name}/${method} is private, so only services can call it. Call it from a script, with p2p exec ${info.name} --script FILE, or give it "public: true" (public=True in Python)`
}

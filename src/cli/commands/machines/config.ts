import type { Command } from '@commander-js/extra-typings'
import { type ConfigKey, describeKeys, loadSettings, type NodeConfig } from '../../../config/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withOutput } from '../../../client/options.ts'
import { facts, show, showRows } from '../../../client/terminal/show.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  checkConfigCommand(command).action(wrap(checkConfig))
  listKeysCommand(command).action(wrap(listKeys))
}

const checkConfigCommand = (command: Command) =>
  withOutput(command.command('check <file>').description('Validate a config file and show the effective configuration'))

/** `p2p config check FILE`: shows the effective configuration, or throws if the file is invalid. */
async function checkConfig(
  cli: CliContext,
  file: string,
  { output }: FlagsOf<typeof checkConfigCommand>,
): Promise<void> {
  const { config, written } = loadSettings({
    file,
    environment: cli.environment,
    workingDirectory: cli.workingDirectory,
  })
  // Redact secrets before printing.
  const shown = withoutSecrets({ ...config, redisUrl: config.redisUrl && withoutPassword(config.redisUrl) })
  await show(cli, output, shown, () => facts(cli, settingRows({ ...config, alerts: shown.alerts }, written)))
  cli.stderr.write(`${file} is valid\n`)
}

/**
 * Lists every config key with its effective value.
 * @param config must have the secrets in `alerts` already redacted
 */
function settingRows(config: NodeConfig, written: Record<string, unknown>): Row[] {
  const { certificateEntries: entries, alerts } = config
  const resolved: Partial<Record<ConfigKey, unknown>> = {
    node_id: config.nodeId,
    port: config.port,
    bind_address: config.bindAddress,
    ssl_cert_file: entries.certificate,
    ssl_key_file: entries.key,
    ssl_ca_cert_file: entries.caCertificate,
    ssl_ca_key_file: entries.caKey,
    state_directory: config.stateDirectory,
    plot_file: config.plotFile,
    services_directory: config.servicesDirectory,
    redis_url: typeof written['redis_url'] === 'string' ? withoutPassword(written['redis_url']) : undefined,
    alerts: written['alerts']
      ? {
          ...(written['alerts'] as object),
          webhooks: alerts.webhooks.map(({ url }) => url),
          heartbeat: alerts.heartbeat,
        }
      : undefined,
  }
  return describeKeys().flatMap(({ key, default: fallback }) => rowsOf(key, resolved[key] ?? written[key] ?? fallback))
}

type Row = [key: string, value: string | undefined]

/** Flattens an object into one row per key, such as `backup.every`. */
function rowsOf(key: string, value: unknown): Row[] {
  if (value === undefined || value === null) return []
  if (Array.isArray(value)) return [[key, value.join(', ') || undefined]]
  if (typeof value !== 'object') return [[key, String(value as string | number | boolean)]]
  return Object.entries(value).flatMap(([name, part]) => rowsOf(`${key}.${name}`, part))
}

/** Matches the config keys whose values come from the environment or are as sensitive as a password. */
const SECRET = /^(key|secret|accessKeyId|clientSecret|webhookSecret|password|secretAccessKey|sessionToken)$/
/** Matches the config keys that hold a URL whose path acts as a credential. */
const SECRET_URL = /^(url|heartbeat)$/

/** Returns a clone with secrets redacted at any depth. */
function withoutSecrets<T>(value: T): T {
  if (Array.isArray(value)) return value.map(withoutSecrets) as T
  if (typeof value !== 'object' || value === null) return value
  const shown = Object.entries(value).map(([name, part]: [string, unknown]) => {
    if (typeof part !== 'string') return [name, withoutSecrets(part)]
    if (SECRET.test(name)) return [name, '…']
    return [name, SECRET_URL.test(name) ? `${new URL(part).origin}/…` : part]
  })
  return Object.fromEntries(shown) as T
}

function withoutPassword(text: string): string {
  const url = new URL(text)
  if (url.password) url.password = '…'
  return decodeURI(url.href)
}

const listKeysCommand = (command: Command) =>
  withOutput(command.command('keys').description('List all configuration keys'))

/** `p2p config keys`: prints the config file reference. */
async function listKeys(cli: CliContext, { output }: FlagsOf<typeof listKeysCommand>): Promise<void> {
  await showRows(
    cli,
    output,
    describeKeys(),
    [
      { title: 'KEY', value: (row) => row.key, style: () => 'cyan' },
      { title: 'DEFAULT', value: (row) => row.default },
      { title: 'DESCRIPTION', value: (row) => row.description },
    ],
    '',
  )
}

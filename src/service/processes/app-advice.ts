import type { ServiceSpec } from '../definition/service-spec.ts'

const REFUSED = /ECONNREFUSED|connection (?:to \S+ )?refused|can't (?:reach|connect to) \w+ server/i
const LOCAL_PORT = /(?:\blocalhost|\b127\.0\.0\.1|(?<![\w:])::1)(?:[\]`]*:`?|\W{1,4}port[ =])(\d{2,5})\b/
const DATABASE_PORTS: Readonly<Record<string, string>> = { 5432: 'postgres:17', 3306: 'mysql:8.4', 6379: 'redis:8' }
const MISSING_SCHEMA =
  /\b(?:relation|table|column) \S+ (?:of relation \S+ )?does(?: not|n't) exist|no such (?:table|column)\b|Unknown column '|Migrations are pending/i
/** How each framework rejects a `Host` header, and the setting that allows it. */
const HOST_SETTINGS: readonly [RegExp, setting: string][] = [
  [/Invalid HTTP_HOST header.*ALLOWED_HOSTS/, 'ALLOWED_HOSTS, or to the variable from which the settings read that'],
  [/\bBlocked hosts?: /, 'config.hosts in config/environments/production.rb'],
  [/Blocked request\. This host/, "allowedHosts in Vite's configuration"],
]

/** If a line that an app has logged proves a mistake in its settings, names the setting. */
export function appAdvice(
  line: string,
  { manifest, uses = {} }: Pick<ServiceSpec, 'manifest' | 'uses'>,
  hasVisitors: boolean = Boolean(manifest.web),
): string | undefined {
  const isCompose = Boolean(manifest.container?.compose)
  const hasUses = Object.keys(uses).length > 0
  // A database logs the mistakes of its clients.
  if (!hasVisitors && !hasUses) return undefined
  const [, setting] = HOST_SETTINGS.find(([pattern]) => pattern.test(line)) ?? []
  if (setting !== undefined) return `The app rejects this host. Add it to ${setting}`
  if (MISSING_SCHEMA.test(line))
    return `The database lacks this table or column. Check that a migration creates it, and that ${isCompose ? 'it runs before the app starts' : '"release: COMMAND" in p2p.yaml runs the migrations'}`
  const [, port] = (REFUSED.test(line) && LOCAL_PORT.exec(line)) || []
  if (port === undefined) return undefined
  const refused = `Nothing listens on port ${port} of localhost`
  const database = DATABASE_PORTS[port]
  if (isCompose) return `${refused}. To reach another service, use its name as the host in "environment"`
  if (database !== undefined)
    return `${refused}. In p2p.yaml, set the app's variable in "env" to "{url:db}", for a service such as "db: { database: ${database} }"`
  // The port may be that of a service that it uses, or its own.
  if (hasUses || Object.values({ ...manifest.ports, ...manifest.container?.ports }).includes(Number(port)))
    return undefined
  return `${refused}. To reach another service, add "uses: { NAME: SERVICE:PORT }" to p2p.yaml, and put its address "{uses:NAME}" in "env"`
}

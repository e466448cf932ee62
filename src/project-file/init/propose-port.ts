import type { AppFacts } from '../../builds/detect/app-facts.ts'
import { fixedPort } from '../../builds/languages/start-line.ts'
import type { ImageLayout } from '../../builds/detect/image-layout.ts'
import { procfileOf, withPython3 } from '../../builds/detect/procfile.ts'
import { has } from '../../builds/detect/project.ts'
import { settingsModule } from '../../builds/detect/python-apps.ts'
import { CLOSABLE_PORT_MIN } from '../../base/net/port-table.ts'
import { unusedImageOf } from './fit-cluster.ts'
import { addVariables, type Draft, isContainer, type Proposal, untilSet } from './proposal.ts'

/** The names besides PORT under which apps read their port. */
export const PORT_VARIABLE = /^(APP|SERVER|HTTP|API|WEB|LISTEN)_PORT$/
const SERVER_LINE =
  /\b(gunicorn|uvicorn|hypercorn|daphne|puma|rails s\w*|flask|fastapi|streamlit|next|serve)\b[^;&|\n]*/g
const ADDRESS_VARIABLE = /^((APP|SERVER|HTTP|LISTEN|BIND|HTTP_SERVER)_)?ADDR(ESS)?$/
/** Only the last command of a line is the server. An earlier one may name the port of a database. */
export const PORT_ARGUMENT =
  /(?<=[ =]0\.0\.0\.0:| (?:-b|--bind|--listen)[ =][\w.]*:| (?:-p|--port|-[-D]server\.port)[ =])\d{2,5}(?=(?: [^;&|']*)?$)/
/** Such an image serves files, or passes requests on to the app. */
export const PROXY = /nginx|caddy|apache|httpd|thrust|supervisor/
const RUNSERVER = /\brunserver((?: --[\w-]+)*)(?: (?:\S+:)?\d+)?(?=(?: --[\w-]+)*$)/

/** Returns the variable with its value, if it sets where an app listens. Only a container may listen on all addresses. */
function portVariable(name: string, isInContainer: boolean): Record<string, string> {
  if (PORT_VARIABLE.test(name)) return { [name]: '{port}' }
  return isInContainer && ADDRESS_VARIABLE.test(name) ? { [name]: ':{port}' } : {}
}

/** Replaces the fixed port in a Procfile's "web" line, because each instance gets a port of its own. */
export function proposeProcfilePort({ guesses, checks }: Proposal, draft: Draft, folder: string): void {
  const { key, keys } = draft
  const line = procfileOf(folder).get('web')
  if (line === undefined || !draft.hosts || draft.isSite || isContainer(draft)) return
  if ((keys.command ?? keys.port ?? keys.ports) !== undefined || has(folder, 'manifest.json')) return

  if (/\brunserver\b/.test(line))
    checks.add(`The Procfile starts a server for development. For production, start ${key} with gunicorn in "command"`)
  if (/\$\{?PORT\b/.test(line)) return

  // Flask-Script has a runserver too, which takes no address.
  const withAddress = settingsModule(folder) ? line.replace(RUNSERVER, 'runserver$1 0.0.0.0:$$PORT') : line
  const command = withAddress.replace(PORT_ARGUMENT, '$$PORT')
  if (command === line) return

  keys.command = withPython3(command)
  guesses.add(`${key} runs the Procfile's "web" line with $PORT in place of its fixed port`)
}

/** Finds the port of an app with its own Dockerfile. */
export function proposeImagePort(proposal: Proposal, draft: Draft, app: AppFacts, image: ImageLayout): void {
  const { key, keys } = draft
  if (keys.port !== undefined) return
  const { startup, ports, base } = image
  const isProxy = PROXY.test(startup + base)
  // A script may name other ports, such as that of the database for which it waits.
  const server = isProxy ? '' : ((keys.command ?? startup).match(SERVER_LINE)?.at(-1) ?? '')
  const declared =
    fixedPort(server) ?? ports[0] ?? (/^(fastapi run|uvicorn)(?!.*--port)/.test(server) ? 8_000 : undefined)
  if (ports.length === 1 && declared === ports[0]) return
  keys.port = declared ?? (isProxy || startup === '' ? undefined : undeclaredPort(draft, app, startup))

  const unknown = `${draft.dockerfile} exposes no port. Unless its base image does, set "port" for ${key}`
  if (keys.port !== undefined) proposal.guesses.add(`${key} serves HTTP on port ${keys.port} in its container`)
  else if (isProxy) proposal.checks.add(unknown)
  else proposal.warn(unknown, untilSet(draft, 'port'))
}

/** Any port suits an app that reads it from a variable. The node itself sets PORT. */
function undeclaredPort(draft: Draft, { variables, signs }: AppFacts, startup: string): number | undefined {
  const isJava = /\bjava\b/.test(startup)
  const own = [...variables.read, ...(isJava ? ['SERVER_PORT'] : [])].flatMap((name) =>
    Object.entries(portVariable(name, true)),
  )
  addVariables(draft, Object.fromEntries(own))
  if (own.length > 0 || variables.read.has('PORT')) return isJava ? 8_080 : 3_000
  return Number(signs.port?.value) || (/\b(npm|pnpm|yarn)\b|\$\{?PORT/.test(startup) ? 3_000 : undefined)
}

/**
 * Makes the port of an app that starts its own server agree with the node's.
 * @param isGenerated whether it gets a generated Dockerfile
 */
export function proposeOwnPort(proposal: Proposal, draft: Draft, app: AppFacts, isGenerated: boolean): void {
  const { guesses, warnings } = proposal
  const { key, keys } = draft
  const { port } = app.signs
  const read = [...app.variables.read]
  const lacksEngine = proposal.nodes?.hasEngine === false
  if (read.includes('PORT') || (keys.command ?? app.startup).includes('PORT')) return
  const [variable] = read.flatMap((name) => Object.entries(portVariable(name, isGenerated)))
  if (variable) {
    addVariables(draft, Object.fromEntries([variable]))
    guesses.add(`${key} gets its port as ${variable[0]}`)
  } else if (isGenerated && lacksEngine) {
    proposeFixedPort(proposal, draft, ownPort(unusedImageOf(proposal, draft), Number(port?.value) || undefined))
  } else if (isGenerated && port) {
    keys.port = Number(port.value)
    guesses.add(`${key} serves HTTP on port ${keys.port} in its container, as ${port.file} says`)
  } else if (isGenerated)
    proposal.warn(
      `no code was found that reads PORT. ${key} must listen on all addresses, on port 8080 unless you set "port"`,
      untilSet(draft, 'port'),
    )
  else if (port) warnings.add(`${port.file} seems to listen on port ${port.value}. Make it listen on process.env.PORT`)
}

/** EXPOSE comes before a number in the code, unless it is the port of a proxy in front of the app. */
function ownPort(image: ImageLayout | undefined, guessed: number | undefined): number | undefined {
  const { ports = [], startup = '', base = '' } = image ?? {}
  if (guessed !== undefined && (ports.includes(guessed) || PROXY.test(startup + base))) return guessed

  return ports[0] ?? guessed
}

/** Outside a container, an app's fixed port is a port of its machine. A guess must not open that port to other machines. */
function proposeFixedPort(proposal: Proposal, draft: Draft, port: number | undefined): void {
  const { key, keys } = draft
  if (keys.ports) return
  if (port === undefined || port < CLOSABLE_PORT_MIN) {
    const text = `no code was found that reads PORT. Pass $PORT to ${key} in "command", or name its own port, as in "ports: { http: 8080 }" with "publish: false"`
    return proposal.warn(text, untilSet(draft, 'ports'))
  }

  keys.ports = { http: port }
  keys.publish = false
  proposal.warnings.add(
    `${key} takes port ${port} of its machine, because no code was found that reads PORT. Each update therefore stops it first. To avoid that, make the app listen on PORT, and remove "ports" and "publish"`,
  )
}

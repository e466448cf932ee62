import { type AppFacts, fixedPort, type ImageLayout } from '../../../bundles/index.ts'
import { addVariables, type Draft, type Proposal } from './proposal.ts'

const PORT_VARIABLE = /^(APP|SERVER|HTTP|API|WEB|LISTEN)_PORT$/
const ADDRESS_VARIABLE = /^((APP|SERVER|HTTP|LISTEN|BIND|HTTP_SERVER)_)?ADDR(ESS)?$/

/** Returns the variable with its value, if it sets where an app listens. Only a container may listen on all addresses. */
function portVariable(name: string, isContainer: boolean): Record<string, string> {
  if (PORT_VARIABLE.test(name)) return { [name]: '{port}' }
  return isContainer && ADDRESS_VARIABLE.test(name) ? { [name]: ':{port}' } : {}
}

/** Finds the port of an app with its own Dockerfile. */
export function proposeImagePort(
  { guesses, warnings }: Proposal,
  draft: Draft,
  app: AppFacts,
  image: ImageLayout,
): void {
  const { key, keys } = draft
  if (keys.port !== undefined) return
  const named = fixedPort(keys.command ?? image.startup)
  if (image.ports.length === 1 && (named ?? image.ports[0]) === image.ports[0]) return
  const isProxy = /nginx|caddy|apache|httpd/.test(image.startup + image.base)
  // The node passes the port to the app as PORT.
  const followsPort =
    image.startup !== '' &&
    (app.variables.read.has('PORT') || /\b(npm|pnpm|yarn)\b|\$\{?PORT|\bjava\b/.test(image.startup))
  const usual = [...app.variables.read].some((name) => name === 'PORT' || PORT_VARIABLE.test(name))
    ? 3_000
    : Number(app.signs.port?.value) || (followsPort ? (/\bjava\b/.test(image.startup) ? 8_080 : 3_000) : undefined)
  keys.port = named ?? image.ports[0] ?? (isProxy || image.startup === '' ? undefined : usual)
  if (keys.port === undefined)
    warnings.add(`${draft.dockerfile} exposes no port. Unless its base image does, set "port" for ${key}`)
  else guesses.add(`${key} serves HTTP on port ${keys.port} in its container`)
  const own = keys.port === undefined || (named ?? image.ports[0]) ? [] : [...app.variables.read]
  for (const name of own) addVariables(draft, portVariable(name, true))
}

/**
 * Makes the port of an app that starts its own server agree with the node's.
 * @param isGenerated whether it gets a generated Dockerfile
 */
export function proposeOwnPort(
  { guesses, warnings }: Proposal,
  draft: Draft,
  app: AppFacts,
  isGenerated: boolean,
): void {
  const { key, keys } = draft
  const { port, listensOnLoopback } = app.signs
  const read = [...app.variables.read]
  if (isGenerated && listensOnLoopback)
    warnings.add(
      `${listensOnLoopback.file} listens on localhost, which is not reachable in a container. Make it listen on 0.0.0.0`,
    )
  if (
    !isGenerated &&
    !app.signs.listens &&
    app.dependencies.includes('express') &&
    (keys.command ?? app.startup).startsWith('node ')
  )
    warnings.add(
      `no code was found that starts a server, so ${key} may be a serverless function. Make it listen on process.env.PORT`,
    )
  if (read.includes('PORT') || (keys.command ?? app.startup).includes('PORT')) return
  const [variable] = read.flatMap((name) => Object.entries(portVariable(name, isGenerated)))
  if (variable) {
    addVariables(draft, Object.fromEntries([variable]))
    guesses.add(`${key} gets its port as ${variable[0]}`)
  } else if (isGenerated && port) {
    keys.port = Number(port.value)
    guesses.add(`${key} serves HTTP on port ${keys.port} in its container, as ${port.file} says`)
  } else if (isGenerated)
    warnings.add(
      `no code was found that reads PORT. ${key} must listen on all addresses, on port 8080 unless you set "port"`,
    )
  else if (port) warnings.add(`${port.file} listens on port ${port.value}. Make it listen on process.env.PORT`)
}

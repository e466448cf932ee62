import { readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { z } from 'zod'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { tryChild } from '../../platform/os/index.ts'
import { plain } from '../../base/text/plain.ts'
import { DOCKER_HUB } from './image-reference.ts'
import type { RegistryContext } from './registry-context.ts'

/** The key under which Docker stores the login for Docker Hub. */
const DOCKER_HUB_KEY = 'https://index.docker.io/v1/'
/** A helper may ask the user to unlock a keychain. */
const HELPER_MS_MAX = 120_000

const TEXT = z.string().nullish()
const DOCKER_CONFIG = z.object({
  auths: z.record(z.string(), z.object({ auth: TEXT, username: TEXT, password: TEXT, identitytoken: TEXT })).nullish(),
  credsStore: TEXT,
  credHelpers: z.record(z.string(), z.string()).nullish(),
})
const HELPER_OUTPUT = z.object({ Username: z.string(), Secret: z.string() })

/** `basic` is `user:password` in Base64. An identity token is an OAuth 2 refresh token. */
export type RegistryLogin = { basic: string } | { identityToken: string }

/** A push reads Docker's configuration from this secret of its project. GitLab and Docker have a variable of that name. */
export const LOGIN_SECRET = 'DOCKER_AUTH_CONFIG'

/** Returns the command that stores a login. */
export function loginCommand(context: RegistryContext, host: string): string {
  if (context.pushVariables) return `p2p secrets set ${loginSource(context)} < config.json`
  return `docker login${host === DOCKER_HUB ? '' : ` ${host}`}`
}

/** Returns the file or the secret that has the logins. */
export function loginSource({ pushVariables, environment, homeDirectory, workingDirectory }: RegistryContext): string {
  if (pushVariables) return `${pushVariables.prefix}/${LOGIN_SECRET}`
  return resolve(workingDirectory, environment['DOCKER_CONFIG'] || join(homeDirectory, '.docker'), 'config.json')
}

/**
 * Finds what `docker login` has stored for a registry. A broken file or helper is only a warning, because most images are public, and
 * the file often outlives the Docker Desktop whose helper it names.
 */
export async function registryLogin(
  context: RegistryContext,
  host: string,
  signal: AbortSignal,
): Promise<RegistryLogin | undefined> {
  const file = loginSource(context)
  const warn = (problem: string): undefined =>
    void context.stderr.write(`Warning: cannot look up your login for ${host}: ${plain(problem)}\n`)
  const text = context.pushVariables
    ? context.pushVariables.values[LOGIN_SECRET]
    : await readFile(file, 'utf8').catch((error: unknown) =>
        systemCode(error) === 'ENOENT' ? undefined : warn(`${file} cannot be read (${systemCode(error)})`),
      )
  if (!text?.trim()) return undefined
  // A parser's message could quote a password.
  const { data: config } = DOCKER_CONFIG.safeParse(tryParseJson(text))
  if (!config) return warn(`${file} is not a valid Docker configuration`)
  const entryIn = <T>(entries: Record<string, T> | null | undefined): T | undefined =>
    Object.entries(entries ?? {}).find(([key]) => hostOf(key) === host)?.[1]
  const helper = entryIn(config.credHelpers) ?? config.credsStore
  const server = host === DOCKER_HUB ? DOCKER_HUB_KEY : host
  const stored = helper ? await askHelper(context, `docker-credential-${helper}`, server, signal) : undefined
  signal.throwIfAborted()
  if (typeof stored === 'string') warn(stored)
  else if (stored) return stored
  const { auth, username, password, identitytoken: identityToken } = entryIn(config.auths) ?? {}
  if (identityToken) return { identityToken }
  if (auth) return { basic: Buffer.from(auth, 'base64').toString('base64') }
  return username && password ? basicLogin(username, password) : undefined
}

/** Older clients stored a URL as the key. */
function hostOf(key: string): string {
  const host = key.replace(/^https?:\/\/|\/.*/g, '').toLowerCase()
  return host === 'index.docker.io' ? DOCKER_HUB : host
}

function basicLogin(username: string, password: string): RegistryLogin {
  return { basic: Buffer.from(`${username}:${password}`).toString('base64') }
}

/** @returns the login, undefined if the helper has none, or why it failed. Its output is never quoted, because it may hold the secret */
async function askHelper(
  { environment: env }: RegistryContext,
  command: string,
  server: string,
  signal: AbortSignal,
): Promise<RegistryLogin | string | undefined> {
  const options = { env, signal, timeout: HELPER_MS_MAX, windowsHide: true, input: server }
  const { error, stdout } = await tryChild(command, ['get'], options)
  if (systemCode(error) === 'ENOENT') return `${command} is not installed`
  if (error && stdout.includes('credentials not found')) return undefined

  const { data } = HELPER_OUTPUT.safeParse(tryParseJson(stdout))
  if (error || !data) return `${command} failed. To see why, run: echo ${server} | ${command} get`

  const { Username: username, Secret: secret } = data
  if (secret === '') return undefined
  return username === '<token>' ? { identityToken: secret } : basicLogin(username, secret)
}

import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { codeOf, messageOf } from '../../../base/errors.ts'
import { isLoopback } from '../../../base/net/is-loopback.ts'
import type { CliContext } from '../../../client/context.ts'
import { askSecret } from '../../../client/prompt.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import {
  type Login,
  profileFiles,
  readCoordinators,
  writeLogin,
  writePrivate,
} from '../../../client/session/sign-in/login-file.ts'
import { signInAt } from '../../../client/session/sign-in/sign-in-by-name.ts'
import type { Cluster, SetupClusterState } from './cluster.ts'
import type { Machine } from './machine.ts'
import type { SetupRequest } from './request.ts'
import { endpointOf, stillRunning } from './repair.ts'

/** Hands the cluster's first secrets to the user, and signs this computer in. */
export class SetupCredentials {
  readonly #cli: CliContext
  readonly #request: SetupRequest
  readonly #mayAsk: boolean

  constructor(cli: CliContext, request: SetupRequest, mayAsk: boolean) {
    this.#cli = cli
    this.#request = request
    this.#mayAsk = mayAsk
  }

  /** Whether the profile has a working login to the cluster, as this admin. */
  async isSignedIn(login: Login | undefined, cluster: Cluster): Promise<boolean> {
    const { admin, profile } = this.#request
    if (login?.cluster !== cluster.id || login.name !== admin) return false
    try {
      await (await connect(this.#cli, { profile, url: cluster.url })).call('GET /api/users')
      return true
    } catch (error) {
      if (codeOf(error) === 'P2P_CLI_NOT_LOGGED_IN') return false
      throw error
    }
  }

  /** Returns the reason why signing in would fail. Only a restore resets a password. */
  signInProblem(cluster: Cluster, view: SetupClusterState): string | undefined {
    const { admin } = this.#request
    if (!view.users.includes(admin) || this.#cli.input.isTTY || this.#knownPassword(cluster) !== undefined)
      return undefined
    return `The user ${admin} exists, and setup cannot ask for its password without a terminal. Set P2P_USER_PASSWORD, or name a new user with --admin`
  }

  /** Returns the files to which this run or an earlier one has written secrets. */
  files(cluster: Cluster): string[] {
    return [this.#keyFile(cluster), this.#passwordFile(cluster)].filter((file) => existsSync(file))
  }

  /** No backup opens without this key once the machines are lost, so it goes to a file unless the user proves that they have saved it. */
  async deliverRecoveryKey(cluster: Cluster, key: string): Promise<void> {
    const file = this.#keyFile(cluster)
    const isKept = this.#show('Recovery key', key, file) && this.#mayAsk && (await this.#confirmSaved(key))
    if (!isKept) this.#save('Recovery key', key, file)
  }

  /** Creates the admin if necessary. The user gets the password first, so an interruption cannot leave an account that nobody can use. */
  async signIn(cluster: Cluster, view: SetupClusterState): Promise<void> {
    const { admin: name, profile, restore } = this.#request
    let password = this.#knownPassword(cluster)
    const signIn = async (): Promise<void> =>
      void writeLogin(this.#cli, profile, await signInAt(this.#cli, cluster, { name, profile, password }))
    const exists = view.users.includes(name)
    if (exists && restore === undefined) return signIn()
    if (exists && (password !== undefined || this.#cli.input.isTTY)) {
      try {
        return await signIn()
      } catch (error) {
        if (!codeOf(error)?.startsWith('P2P_AUTH_')) throw error
      }
    }
    if (password === undefined) {
      password = randomBytes(18).toString('base64url')
      const title = `Password of ${name}`
      const file = this.#passwordFile(cluster)
      if (!this.#show(title, password, file)) this.#save(title, password, file)
    }
    if (exists) {
      // The password may have been lost with the cluster, and the recovery key proves more than it would.
      await cluster.call('POST /api/users/{name}/reset', { params: { name }, body: { password } })
      this.#cli.stderr.write(`The password and second factor of ${name} have been reset\n`)
    } else await cluster.call('POST /api/users', { body: { name, role: 'admin', password } })
    await signIn()
  }

  /** Every response lists the coordinators, and the profile stores them. Without that, it knows only the machine at which it signed in. */
  async rememberCoordinators(): Promise<void> {
    const { profile } = this.#request
    try {
      await (await connect(this.#cli, { profile })).call('GET /api/coordinators')
    } catch (error) {
      this.#cli.stderr.write(`Warning: the profile "${profile}" cannot reach the cluster: ${messageOf(error)}\n`)
    }
  }

  #knownPassword(cluster: Cluster): string | undefined {
    const file = this.#passwordFile(cluster)
    return this.#cli.environment.P2P_USER_PASSWORD ?? (existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined)
  }

  #keyFile(cluster: Cluster): string {
    return this.#file(`recovery-key-${cluster.id}`)
  }

  #passwordFile(cluster: Cluster): string {
    return this.#file(`password-${cluster.id}-${this.#request.admin}`)
  }

  #file(name: string): string {
    return join(dirname(profileFiles(this.#cli, this.#request.profile).login), `${name.replace(/[^\w.@-]/g, '_')}.txt`)
  }

  async #confirmSaved(key: string): Promise<boolean> {
    const { stderr } = this.#cli
    stderr.write('If the servers are lost, only this key opens their backups. Store it in your password manager.\n')
    for (;;) {
      const pasted = (await askSecret(this.#cli, 'Paste your copy, or press Enter to write the key to a file')).trim()
      if (pasted === '') return false
      if (pasted.toUpperCase() === key.toUpperCase()) return true
      stderr.write('That is not the recovery key above.\n')
    }
  }

  /** @returns false if the secret must go to the file instead */
  #show(title: string, secret: string, file: string): boolean {
    const { stderr, environment, input } = this.#cli
    // A file from an interrupted run must not keep a key that has been replaced.
    if (!stderr.isTTY || !input.isTTY || existsSync(file)) return false
    stderr.write(
      `\n${styler(stderr, environment)('yellow', `${title} (shown only once). Keep it somewhere safe:`)}\n  ${plain(secret)}\n\n`,
    )
    return true
  }

  #save(title: string, secret: string, file: string): void {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
    writePrivate(file, `${secret}\n`)
    this.#cli.stderr.write(`${title}: written to ${file}\n`)
  }
}

/**
 * Returns the reason why the profile's login must not be replaced. A login to a test cluster on this computer, or to a cluster whose machine
 * has since been emptied, may be.
 * @param cluster the ID of the machines' cluster, if they have one
 */
export function profileProblem(
  login: Login | undefined,
  profile: string,
  cluster: string | undefined,
  machines: readonly Machine[],
): string | undefined {
  if (!login || login.cluster === cluster) return undefined
  const host = new URL(login.url).hostname.replace(/^\[|\]$/g, '')
  if (isLoopback(host) || machines.some((machine) => [machine.host, ...machine.addresses].includes(host)))
    return undefined
  return `The profile "${profile}" is signed in to another cluster, ${plain(login.cluster)} at ${login.url}. To add machines to it, name one of its coordinators too. For a separate cluster, add --profile NAME`
}

/** Keeps setup from replacing the login to a cluster that has lost one machine, but still runs on others. */
export async function survivorProblem(
  cli: CliContext,
  login: Login | undefined,
  profile: string,
  cluster: string | undefined,
): Promise<string | undefined> {
  if (!login || login.cluster === cluster || isLoopback(endpointOf(login.url)[0]?.host ?? '')) return undefined
  const urls = readCoordinators(cli, profile)?.coordinators ?? []
  const hosts = (await stillRunning(urls.flatMap(endpointOf), login.ca_certificate)).map(({ host }) => host)
  if (hosts.length === 0) return undefined
  return `The cluster of the profile "${profile}" still runs at ${hosts.join(', ')}. To replace one of its machines, name those too, and add --replace NAME. For a separate cluster, add --profile NAME`
}

import { basename, join } from 'node:path'
import type { Architecture } from '../../../base/system/architecture.ts'
import { CliError, codeOf, messageOf } from '../../../base/errors.ts'
import { formatAddress } from '../../../config/index.ts'
import type { ForeignArchive } from '../../../upgrades/releases/foreign-build.ts'
import { plain } from '../../../client/terminal/style.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { ARCHITECTURES } from './checks.ts'
import { CHANGE_MS_MAX, Cluster, type SetupClusterState, waitFor } from './cluster.ts'
import type { SetupCredentials } from './credentials.ts'
import { defaultDirectory, defaultToSet, restoredBucket, s3Secret } from './database-backups.ts'
import { dockerOf, type Machine, NEW_CLUSTER, operatorOf, wordsOf } from './machine.ts'
import { backupDestination, changedConfig, LOCAL_BACKUPS, newConfig } from './node-settings.ts'
import { coordinatorsToAdd, gatewaysToAdd, needsStart, type SetupPlan } from './plan.ts'
import type { MachinePlan } from './plan-machine.ts'
import type { SetupRequest } from './request.ts'
import type { SetupFacts, SetupStep } from './ssh.ts'
import type { Repair } from './repair.ts'
import type { SetupNeeds } from './connections.ts'

const TOKEN_TTL_S = 300

export interface ApplyNeeds extends SetupNeeds {
  credentials: SetupCredentials
}

export interface ApplyOptions {
  request: SetupRequest
  plan: SetupPlan
  leadAddresses: ReadonlyMap<Machine, string>
  isSignedIn: boolean
  repair: Repair | undefined
}

export function urlOf({ machine, port }: Pick<MachinePlan, 'machine' | 'port'>): string {
  return `https://${formatAddress(machine.host, port)}`
}

/** Carries out a plan. Every step can be repeated. It notes in each machine which packages are still missing. */
export class SetupRun {
  /** Why the backups of databases would fail. */
  readonly backupWarnings: string[] = []
  /** What a replacement or restore leaves for the user. */
  readonly repairTasks: string[] = []
  readonly #needs: ApplyNeeds
  readonly #options: ApplyOptions

  constructor(needs: ApplyNeeds, options: ApplyOptions) {
    this.#needs = needs
    this.#options = options
  }

  async apply(): Promise<Cluster> {
    const { cli, credentials } = this.#needs
    const { machines, lead, isNewCluster } = this.#options.plan
    const builds = await this.#builds()
    await finishAll(machines.map((one) => this.#prepare(one, builds.get(one))))
    await finishAll(machines.map((one) => this.#enableUpdates(one)))
    const { repair } = this.#options
    const successors = machines.filter(({ succession }) => succession)
    await finishAll(
      successors.map((one) => this.#step(one, 'note_succession', { note: JSON.stringify(one.succession) })),
    )
    if (repair?.backup) await this.#restoreVault(repair.backup)

    // Stopped coordinators start together, because they need each other. Running nodes restart in turn, so that the others keep serving.
    const members = machines.filter((one) => !one.joins && (needsStart(one) || (one === lead && isNewCluster)))
    const started = new Map<MachinePlan, SetupFacts>()
    const start = async (one: MachinePlan): Promise<void> => {
      started.set(one, await this.#start(one, { cluster: one === lead && isNewCluster ? NEW_CLUSTER : '' }))
    }
    await finishAll(members.filter(({ machine }) => !machine.running).map(start))
    for (const one of members.filter(({ machine }) => machine.running)) await start(one)
    const facts = started.get(lead)
    const operator = facts ? operatorOf(facts) : lead.machine.operator
    if (!operator)
      throw new CliError(
        'P2P_CLI_TOOL_FAILED',
        `${lead.machine.destination} did not start as a coordinator. See "journalctl -u p2p" there`,
      )
    const cluster = new Cluster(cli, urlOf(lead), operator)
    if (isNewCluster) await this.#deliverRecoveryKey(cluster, facts?.get('recovery_key'))
    await repair?.beforeJoining(cluster)

    const view = await cluster.view()
    if (!this.#options.isSignedIn) await credentials.signIn(cluster, view)
    await finishAll(machines.filter(({ joins }) => joins).map((one) => this.#join(one, cluster)))
    await waitFor(this.#needs.cli, async () => {
      const nodes = await cluster.nodes()
      const absent = machines.find(({ nodeId }) => !nodes.some(({ id, isAlive }) => id === nodeId && isAlive))
      return (
        absent &&
        `${absent.nodeId} is running, but has not joined the cluster. See "journalctl -u p2p" on ${absent.machine.destination}`
      )
    })
    await this.#addGateways(cluster)
    await this.#setDefaultBackups(cluster, view)
    await this.#addCoordinators(cluster)
    await credentials.rememberCoordinators()
    this.repairTasks.push(...((await repair?.finish(cluster)) ?? []))
    // The lead's note goes last, because it marks a restore as unfinished.
    for (const one of successors.sort((a, b) => Number(a === lead) - Number(b === lead)))
      await this.#step(one, 'note_succession', { note: '' })
    return cluster
  }

  /** Builds the archives before anything changes, because that can fail. */
  async #builds(): Promise<Map<MachinePlan, ForeignArchive>> {
    const { cli } = this.#needs
    const cache = join(cli.environment.XDG_CACHE_HOME || join(cli.homeDirectory, '.cache'), 'p2p', 'archives')
    const builds = new Map<MachinePlan, ForeignArchive>()
    const made = new Map<Architecture, ForeignArchive>()
    const say = (text: string): unknown => cli.stderr.write(`${text}\n`)
    for (const one of this.#options.plan.machines.filter(({ installsProgram }) => installsProgram)) {
      const { cachedBuild } = await cli.load(() => import('../../../upgrades/releases/cached-build.ts'))
      const architecture = ARCHITECTURES[one.machine.processor] as Architecture
      const build = made.get(architecture) ?? (await cachedBuild(architecture, cache, say))
      made.set(architecture, build)
      builds.set(one, build)
    }
    return builds
  }

  async #prepare(one: MachinePlan, build: ForeignArchive | undefined): Promise<void> {
    if (!build && one.packages.length === 0) return
    if (build) {
      this.#say(one, `Uploading P2P Core, ${Math.round(build.sizeBytes / 2 ** 20)} MB`)
      await this.#needs.connectionOf(one.machine).upload(build.file)
    }
    const facts = await this.#step(one, 'prepare', { packages: one.packages.join(' '), digest: build?.digest ?? '' })
    one.machine.missingPackages = wordsOf(facts.get('missing') ?? '')
    Object.assign(one.machine, dockerOf(facts))
  }

  async #enableUpdates(one: MachinePlan): Promise<void> {
    if (one.machine.securityUpdates !== 'pending') return
    const facts = await this.#step(one, 'enable_updates', {})
    one.machine.securityUpdates = facts.get('security_updates')
  }

  #start(one: MachinePlan, variables: Readonly<Record<string, string>>): Promise<SetupFacts> {
    const { plan, request, leadAddresses } = this.#options
    const { machine, isCoordinator, keys } = one
    const changed = one.changedKeys.length > 0 ? changedConfig(machine, keys) : ''
    // A directory that the user has written into the config file is never created, because its disk may not be mounted.
    const own = [LOCAL_BACKUPS, request.backupTo && backupDestination(request.backupTo)]
    const directory = [plan.shared.backup.to]
      .flat()
      .find((to) => isCoordinator && to.startsWith('/') && own.includes(to))
    return this.#step(one, 'start', {
      config_text: (machine.hasVault ? changed : newConfig(one.nodeId, leadAddresses.get(machine), keys)).trimEnd(),
      backup_directory: directory ?? '',
      installs_unit: one.installsUnit ? 'yes' : '',
      closes_ports: one.closesPorts ? 'yes' : '',
      restarts: one.restarts ? 'yes' : '',
      ...(one.addsS3Credentials && request.s3Credentials),
      ...variables,
    })
  }

  async #restoreVault({ name, bytes, recoveryKey }: NonNullable<Repair['backup']>): Promise<void> {
    const { plan, request } = this.#options
    const { lead } = plan
    const { cluster = '', backupTo = request.backupTo } = lead.succession?.restore ?? {}
    await this.#step(lead, 'restore_vault', {
      cluster,
      config_text: newConfig(lead.nodeId, undefined, lead.keys).trimEnd(),
      backup_name: basename(name),
      backup_bytes: Buffer.from(bytes).toString('base64'),
      backup_parent: backupTo?.startsWith('/') ? backupTo : '',
      recovery_key: recoveryKey,
    })
  }

  /** @param key missing if an earlier run created the cluster */
  async #deliverRecoveryKey(cluster: Cluster, key: string | undefined): Promise<void> {
    const { lead } = this.#options.plan
    if (!key) this.#say(lead, 'Replacing the recovery key of the interrupted setup')
    const valid = key || (await this.#step(lead, 'replace_recovery_key', {})).get('recovery_key')
    if (!valid) throw new CliError('P2P_CLI_TOOL_FAILED', `${lead.machine.destination} printed no recovery key`)
    await this.#needs.credentials.deliverRecoveryKey(cluster, valid)
    await this.#step(lead, 'mark', { cluster: cluster.id })
  }

  async #join(one: MachinePlan, cluster: Cluster): Promise<void> {
    const { token, facts } = await cluster.call('POST /api/tokens', {
      body: { role: 'worker', uses: 1, ttl_s: TOKEN_TTL_S },
    })
    try {
      await this.#start(one, { cluster: cluster.id, P2P_JOIN_TOKEN: token })
    } finally {
      // A token that has been used is gone already, and any other expires soon.
      await cluster.call('DELETE /api/tokens/{id}', { params: { id: facts.token_id } }).catch(() => {})
    }
  }

  async #addGateways(cluster: Cluster): Promise<void> {
    const { machines } = this.#options.plan
    const { gateways: current, former = [] } = await cluster.call('GET /api/gateways')
    const added = gatewaysToAdd(
      machines.flatMap((one) => (one.becomesGateway ? one.nodeId : [])),
      current.map(({ node_id: id }) => id),
      former.flatMap(({ node_id: id }) => (machines.some((one) => one.succession?.nodeId === id) ? id : [])),
    )
    for (const id of added) await cluster.call('PUT /api/gateways/{id}', { params: { id }, body: {} })
    await waitFor(this.#needs.cli, async () => {
      const { gateways } = await cluster.call('GET /api/gateways')
      const own = gateways.filter(({ node_id: id }) => machines.some(({ nodeId }) => nodeId === id))
      const late = own.find(({ state }) => state !== 'running' && state !== 'drained')
      return late && plain(`The gateway on ${late.node_id} does not accept requests: ${late.problem ?? late.state}`)
    })
    if (added.length > 0) this.#needs.cli.stderr.write(`Gateways added: ${added.join(', ')}\n`)
  }

  async #addCoordinators(cluster: Cluster): Promise<void> {
    const { machines, coordinatorCount } = this.#options.plan
    const planned = machines.flatMap((one) => (one.becomesCoordinator ? one.nodeId : []))
    if (planned.length === 0) return
    const nodes = coordinatorsToAdd(
      planned,
      (await cluster.call('GET /api/coordinators')).coordinators,
      coordinatorCount,
    )
    if (nodes.length === 0) return
    this.#needs.cli.stderr.write(`Adding the coordinators ${nodes.join(', ')}\n`)
    const voters = nodes.filter((id) => machines.some((one) => one.nodeId === id && !one.isCoordinator))
    const body = { nodes: nodes.filter((id) => !voters.includes(id)), voters }
    await cluster.call('POST /api/coordinators/add', { body, timeoutMs: CHANGE_MS_MAX })
  }

  /** The cluster is useful without them, so a destination that does not work is left to the user. */
  async #setDefaultBackups(cluster: Cluster, view: SetupClusterState): Promise<void> {
    const { request, plan } = this.#options
    const mayLackDirectory = request.backupTo !== undefined || plan.machines.some(({ joins }) => joins)
    const settings =
      defaultToSet(request, plan.backupNode, view) ??
      restoredBucket(request, view) ??
      (mayLackDirectory ? defaultDirectory(view) : undefined)
    if (!settings) return
    this.#needs.cli.stderr.write(`Checking ${plain(settings.to)} for the backups of databases\n`)
    const variables = { backup_directory: settings.to }
    if (settings.to.startsWith('/'))
      await finishAll(plan.machines.map((one) => this.#step(one, 'make_mounted_directory', variables)))
    if (settings.credentials !== undefined)
      await cluster.call('PUT /api/secrets/{name}', {
        params: { name: settings.credentials },
        body: { value: s3Secret(request) },
      })
    try {
      const { notes } = await cluster.call('PUT /api/default-backups', {
        body: { settings },
        timeoutMs: PREPARATION_MS_MAX,
      })
      this.backupWarnings.push(...notes)
    } catch (error) {
      if (codeOf(error) !== 'P2P_DEPLOY_REFUSED') throw error
      this.backupWarnings.push(messageOf(error))
    }
  }

  #step(one: MachinePlan, step: SetupStep, variables: Readonly<Record<string, string>>): Promise<SetupFacts> {
    const without = this.#options.request.without.join(' ')
    return this.#needs.connectionOf(one.machine).step(step, { without, ...variables }, (text) => this.#say(one, text))
  }

  #say({ nodeId }: MachinePlan, text: string): void {
    this.#needs.cli.stderr.write(`${plain(nodeId)}: ${text}\n`)
  }
}

/** Like `Promise.all`, but lets the other machines finish before it reports a failure. */
async function finishAll(work: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(work)
  await Promise.all(work)
}

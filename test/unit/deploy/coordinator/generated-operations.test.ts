/*
 * Sends overlapping commands to a project and a lone service while workers and leaders are lost, and checks the results against the processes and
 * files of the simulated workers. Every version is deployed by exactly one command, so a running version shows whose report is true.
 */
import assert from 'node:assert/strict'
import { globSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { test } from 'node:test'
import { codeOf, messageOf } from '../../../../src/base/errors.ts'
import { parseUse } from '../../../../src/base/services/uses.ts'
import type { OperationStatus } from '../../../../src/deploy/contract/operation.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { fc } from '../../../support/fast-check.ts'
import { Cluster } from './cluster.ts'
import { Shop, type ShopFile } from './shop-file.ts'

const WORKERS = ['w1', 'w2', 'w3'] as const
const MEMBERS = ['shop-db', 'shop-web', 'shop-worker'] as const
const SERVICES = [...MEMBERS, 'blog'] as const
const ON_WORKERS = { placement: { labels: { role: 'worker' } }, healthyMs: 2_000 }
const PROJECT_COMMANDS = ['deploy', 'rollback', 'stop', 'start', 'restart', 'move', 'remove'] as const
const SERVICE_COMMANDS = [...PROJECT_COMMANDS, 'scale', 'env'] as const
/** Longer than any limit of a step that these commands can meet. */
const END_MS_MAX = 40 * 60_000

const EVENT = fc.record({
  command: fc.oneof(
    { weight: 3, arbitrary: fc.constant('project deploy' as const) },
    { weight: 5, arbitrary: fc.constantFrom(...PROJECT_COMMANDS.map((name) => `project ${name}` as const)) },
    { weight: 7, arbitrary: fc.constantFrom(...SERVICE_COMMANDS.map((name) => `service ${name}` as const)) },
    { weight: 3, arbitrary: fc.constantFrom('secret', 'drain', 'lose worker', 'lose worker', 'worker returns') },
  ),
  service: fc.constantFrom(...SERVICES),
  node: fc.constantFrom(...WORKERS),
  hasWorker: fc.boolean(),
  force: fc.boolean(),
  backup: fc.constantFrom(null, { to: '/nas' }, { to: '/other' }),
  isFailing: fc.constantFrom(false, false, false, true),
  /** Time until what follows. */
  gapMs: fc.constantFrom(0, 0, 500, 1_000, 1_500, 2_500, 4_500),
  next: fc.constantFrom(
    'overlap',
    'overlap',
    'overlap',
    'overlap',
    'wait',
    'cancel',
    'cancel',
    'force cancel',
    'lose leader',
  ),
})
type Event = typeof EVENT extends fc.Arbitrary<infer Value> ? Value : never

/** The refusals that are right, apart from a busy project, each with the situation that justifies it. */
const REFUSALS: [pattern: RegExp, isJustified: (world: World, event: Event) => boolean][] = [
  [/is not deployed/, (world, { service }) => !world.has(service)],
  [/is required by/, (world, { service }) => service === 'shop-db' && world.has('shop-web')],
  [/no (earlier )?successful|has no revisions/, (_, { command }) => command.endsWith('rollback')],
  [/offline|not responding|stopped responding/, (world) => world.hasLostWorker],
  [/being drained|is draining/, (world) => world.cluster.orchestrator.drains().size > 0],
  [
    /already runs on|Choose the source node|not running on any node|it is not on w/,
    (_, { command }) => command.endsWith('move'),
  ],
  [/still rolling out|rollout is in progress/, (world) => world.wasRollingOut],
  [/being moved|already moving|still being rolled back/, (world) => world.wasMoving],
  [/bundle .* has been removed/, (_, { command }) => command.endsWith('rollback')],
]

class World {
  readonly cluster = new Cluster()
  readonly lost = new Set<string>()
  /** The versions that each service may be running, according to the reports. */
  readonly #allowed = new Map<string, Set<string>>()
  /** The version that each operation was to give each service. */
  readonly #wanted = new Map<number, Map<string, string>>()
  readonly #revisions = new Map<number, Map<string, string>>()
  readonly #seen = new Set<number>()
  readonly #failing = new Set<string>()
  readonly #written: string[] = []
  /** What was running when each operation began. */
  readonly #wasUp = new Map<number, Set<string>>()
  readonly #coverage: Set<string>
  #versions = 0
  #hasReportedTakeover = false
  hasLostWorker = false
  wasRollingOut = false
  wasMoving = false

  constructor(coverage: Set<string>) {
    this.#coverage = coverage
    this.cluster.backupTask = async function* () {
      yield { result: {} }
    }
    this.cluster.onHost = (_, host) => {
      const deploy = host.deploy.bind(host)
      host.data.add('shop-db')
      host.deploy = (spec, options) =>
        this.#failing.has(spec.version) ? Promise.reject(new Error('it crashes')) : deploy(spec, options)
    }
  }

  get leader() {
    return this.cluster.coordinator ?? assert.fail('no leader')
  }

  has(service: string): boolean {
    return this.cluster.orchestrator.list([service]).length > 0
  }

  /** The versions of a service that the workers really run. */
  versionsOf(service: string): string[] {
    return [...new Set(Object.values(this.cluster.running(service)).map((text) => text.split(' × ')[1] as string))]
  }

  /** The revision of a secret or of one service repeats the versions of a deploy. */
  #versionsIn(revision: number): Map<string, string> | undefined {
    const { basedOn } = this.leader.projects.revisions('shop').find(({ number }) => number === revision) ?? {}
    return this.#revisions.get(basedOn ?? revision)
  }

  #running(): OperationStatus[] {
    return this.leader.operations.list().filter(({ state }) => state === 'running')
  }

  async start(): Promise<void> {
    await this.cluster.startCoordinator()
    for (const nodeId of WORKERS) await this.cluster.startWorker(nodeId)
    await this.leader.secrets.set('shop/key', 'first', 'ada')
    await this.#deployProject({ hasWorker: true })
    await this.#deployService('blog', {})
    await this.settle()
  }

  #nextVersion(isFailing = false): string {
    const version = `${++this.#versions}.0.0`
    if (isFailing) this.#failing.add(version)
    return version
  }

  async #deployProject(choice: Partial<Event> & { emptyVolumes?: boolean }): Promise<void> {
    const { hasWorker, force, backup, isFailing, service: failing, emptyVolumes } = choice
    const names = MEMBERS.filter((name) => hasWorker || name !== 'shop-worker')
    const versions = new Map(names.map((name) => [name, this.#nextVersion(isFailing && name === failing)]))
    const services = [...versions].map(([service, version]) => ({
      service,
      hosts: [{ host: `${service}.example` }],
      backup,
      request: {
        ...ON_WORKERS,
        artifact: this.cluster.upload(service, version),
        ...(service === 'shop-web' && { dependsOn: [{ service: 'shop-db', healthy: true }] }),
        ...(service !== 'shop-db' && { secrets: { KEY: 'shop/key' }, volumes: { uploads: 'uploads' } }),
      },
    }))
    const request = {
      project: 'shop',
      services,
      isComplete: true,
      rights: 'admin' as const,
      prune: true,
      force,
      emptyVolumes,
    }
    await this.#send(request, versions)
  }

  async #send(request: ProjectRequest, versions: Map<string, string>): Promise<void> {
    const { hosts } = this.cluster
    const owned = request.services.flatMap(({ service, hosts: own = [] }) => own.map(({ host }) => ({ host, service })))
    const first = owned.filter(({ host }) => !hosts.has(host))
    const removed = [...hosts.keys()].filter((host) => !owned.some((route) => route.host === host))
    const { operation } = await this.leader.projects.deploy(request, { first, last: [], removed, owned }, 'ada')
    if (operation) this.#expect(operation.id, versions)
    if (operation?.revision !== undefined) this.#revisions.set(operation.revision, versions)
  }

  async #deployService(service: string, { force, isFailing }: Partial<Event>): Promise<void> {
    if (service !== 'blog') this.cluster.orchestrator.get(service)
    const version = this.#nextVersion(isFailing)
    const artifact = this.cluster.upload(service, version)
    await this.cluster.orchestrator.deploy(
      { service, artifact, force, ...ON_WORKERS, ...(service !== 'blog' && { project: 'shop' }) },
      'bob',
    )
    this.#expect(
      this.leader.operations.list().find((each) => each.service === service && each.kind === 'deploy')?.id ?? 0,
      new Map([[service, version]]),
    )
  }

  #expect(id: number, versions: Map<string, string>): void {
    this.#wanted.set(id, versions)
    const statuses = this.cluster.orchestrator.list([...versions.keys()])
    const hasFallback = statuses.filter(
      ({ deployment, rollout }) => rollout?.fromVersion !== undefined && !deployment.isStopped,
    )
    this.#wasUp.set(id, new Set(hasFallback.map(({ deployment }) => deployment.service)))
  }

  async #perform(event: Event): Promise<unknown> {
    const { command, service, node, force } = event
    const { orchestrator, projects, operations, secrets } = this.leader
    switch (command) {
      case 'project deploy':
        return this.#deployProject(event)
      case 'project rollback': {
        const request = projects.rollbackRequest({ project: 'shop', actor: 'user', rights: 'admin', force })
        return this.#send(request, this.#versionsIn(request.rollback?.to ?? 0) ?? assert.fail('an unknown revision'))
      }
      case 'project stop':
      case 'project start':
      case 'project restart':
        return projects.control('shop', command.split(' ')[1] as 'stop', 'ada')
      case 'project move':
        return projects.move('shop', { to: node }, 'ada')
      case 'project remove':
        return projects.remove('shop', 'ada')
      case 'service deploy':
        return this.#deployService(service, event)
      case 'service env':
        orchestrator.get(service)
        return orchestrator.deploy({ service, env: { NUMBER: String(++this.#versions) } }, 'bob')
      case 'service rollback': {
        const rollout = await orchestrator.rollback(service, 'bob')
        const operation = operations
          .list()
          .find(
            (each) =>
              each.kind === 'rollback' &&
              each.service === service &&
              each.steps[0]?.rollout?.generation === rollout.generation,
          )
        return operation && this.#expect(operation.id, new Map([[service, rollout.toVersion]]))
      }
      case 'service scale':
        return orchestrator.scale(service, force && service !== 'shop-db' ? 2 : 1, 'bob')
      case 'service move':
        return orchestrator.move(service, { to: node }, 'bob')
      case 'service stop':
      case 'service start':
      case 'service restart':
      case 'service remove':
        return orchestrator[command.split(' ')[1] as 'stop'](service, 'bob')
      case 'secret':
        return secrets.set('shop/key', `value ${++this.#versions}`, 'bob')
      case 'drain':
        return operations.drain(node, 'ada')
      case 'lose worker': {
        // The node with the data is the one that matters.
        const [victim = node] = Object.keys(this.cluster.running(service))
        if (this.lost.size > 0) return undefined
        this.lost.add(victim)
        this.hasLostWorker = true
        return this.cluster.killWorker(victim)
      }
      case 'worker returns':
        for (const nodeId of this.lost) await this.cluster.startWorker(nodeId)
        return this.lost.clear()
    }
  }

  async apply(event: Event): Promise<void> {
    const { cluster } = this
    this.#write()
    const before = this.#running()
    const statuses = cluster.orchestrator.list()
    this.wasRollingOut = before.length > 0 || statuses.some(({ rollout }) => rollout?.state === 'running')
    this.wasMoving = statuses.some(({ move }) => move) || before.some(({ kind }) => kind === 'move' || kind === 'drain')
    await cluster.awaited(this.#perform(event)).then(
      () => this.#checkAccepted(event, before),
      (error: unknown) => this.#checkRefusal(event, error),
    )
    await cluster.pass(event.gapMs)
    const [newest] = this.#running()
    if (event.next === 'lose leader') await cluster.loseCoordinatorsPower()
    if (event.next.endsWith('cancel') && newest) await this.#cancel(newest.id, false)
    if (event.next === 'force cancel' && newest) await cluster.settled().then(() => this.#cancel(newest.id, true))
    if (event.next === 'wait' || (event.next === 'cancel' && event.force)) await this.settle()
    this.#readReports()
  }

  #cancel(id: number, isForced: boolean): Promise<unknown> {
    return this.leader.operations.cancel(id, { by: 'eve', mayRestorePrivileges: true, isForced })
  }

  /** A change may go ahead only once the earlier operations on its project have ended. */
  #checkAccepted({ command, service }: Event, before: readonly OperationStatus[]): void {
    this.#coverage.add(before.length > 0 ? 'accepted during an operation' : 'accepted')
    // A rollback or a move of one service may instead cancel its rollout or its move.
    if (!/^(project|service (?!rollback|move))/.test(command)) return
    const subject = command.startsWith('service') && service === 'blog' ? 'blog' : 'shop'
    const rivals = before.filter((each) => each.subject === subject && each.kind !== 'secret')
    assert.deepEqual(
      this.#running().filter(({ id }) => rivals.some((rival) => rival.id === id)),
      [],
    )
  }

  #checkRefusal(event: Event, error: unknown): void {
    const message = messageOf(error)
    if (!codeOf(error)?.startsWith('P2P_DEPLOY_')) throw error
    const named = /p2p operations (?:cancel )?(\d+)/.exec(message)?.[1]
    this.#coverage.add(named === undefined ? 'refused' : 'refused as busy')
    if (named === undefined)
      return assert.ok(
        REFUSALS.some(([pattern, isJustified]) => pattern.test(message) && isJustified(this, event)),
        message,
      )
    assert.match(message, new RegExp(`p2p operations cancel ${named}`))
    assert.ok(this.wasRollingOut, message)
  }

  /** Adds a file to the database's directory and to the shared volume, wherever their services run. */
  #write(): void {
    for (const [service, directory] of [
      ['shop-db', 'shop-db'],
      ['shop-web', 'shop_volumes'],
    ] as const)
      for (const nodeId of Object.keys(this.cluster.running(service))) {
        const name = `row-${this.#written.length}`
        mkdirSync(this.cluster.dataOf(nodeId, directory), { recursive: true })
        writeFileSync(join(this.cluster.dataOf(nodeId, directory), name), '')
        this.#written.push(name)
      }
  }

  /** Updates the allowed versions from the operations that have ended. */
  #readReports(): void {
    for (const operation of this.leader.operations.list().toReversed()) {
      const { id, kind, state, steps, message = '', cancelledBy, isUndoing } = operation
      if (state === 'running' || this.#seen.has(id)) continue
      this.#seen.add(id)
      assert.notEqual(message, '')
      this.#coverage
        .add(`${operation.service === undefined ? operation.scope : 'service'} ${kind}`)
        .add(cancelledBy ? 'cancelled' : state)
      const isOpenEnded =
        message.startsWith('Superseded') ||
        (cancelledBy !== undefined && (!isUndoing || steps.some((step) => step.isUndo && step.state !== 'succeeded')))
      this.#hasReportedTakeover ||= isOpenEnded
      for (const [service, version] of this.#wanted.get(id) ?? []) {
        const [step, undo] = [false, true].map((isUndo) =>
          steps.find((each) => each.service === service && (each.isUndo ?? false) === isUndo),
        )
        const allowed = this.#allowed.get(service) ?? new Set()
        if (state === 'succeeded' || (step?.state === 'succeeded' && !undo && !isOpenEnded)) allowed.clear()
        // Without a version to return to, the new one stays the desired one, and a later start may run it.
        if (allowed.size === 0 || isOpenEnded || !this.#wasUp.get(id)?.has(service)) allowed.add(version)
        this.#allowed.set(service, allowed)
      }
    }
  }

  /** Waits until every operation has ended, and compares the reports with what runs. */
  async settle(): Promise<void> {
    const { cluster } = this
    const isBusy = (): boolean =>
      this.#running().length > 0 || cluster.orchestrator.list().some(({ rollout }) => rollout?.state === 'running')
    for (let ms = 0; isBusy(); ms += ms < 60_000 ? 2_000 : 60_000) {
      assert.ok(ms < END_MS_MAX, `It never ends: ${JSON.stringify(this.#running())}`)
      await cluster.pass(ms < 60_000 ? 2_000 : 60_000)
    }
    await cluster.pass(2_000)
    this.#readReports()
    assert.ok(cluster.orchestrator.list().every(({ hold }) => !hold))
    for (const service of SERVICES.filter((each) => this.has(each) && !this.#hasReportedTakeover))
      for (const { state } of await cluster.orchestrator.history(service))
        assert.notEqual(state, 'superseded', `A rollout of ${service} was silently replaced`)
    const { number = 0, differingServices = [] } = this.leader.projects.get('shop')?.revision ?? {}
    for (const service of SERVICES)
      for (const version of this.versionsOf(service)) {
        assert.ok(
          this.#allowed.get(service)?.has(version),
          `${service} runs ${version}, which no operation reported: ${JSON.stringify(this.leader.operations.list())}`,
        )
        if (service !== 'blog' && number > 0 && !differingServices.includes(service))
          assert.equal(version, this.#versionsIn(number)?.get(service))
      }
    const found = WORKERS.flatMap((nodeId) => globSync(join(cluster.dataOf(nodeId, 'any'), '../../*/*/row-*')))
    assert.deepEqual([...new Set(this.#written).difference(new Set(found.map((path) => basename(path))))], [])
  }

  /** Gets the shop running with nothing but a deploy, a start and the commands that refusals and problems name. A lost worker stays lost. */
  async recover(): Promise<void> {
    const { cluster } = this
    const heard: string[] = []
    const attempt = (request: Promise<unknown>): Promise<string> => cluster.awaited(request).then(() => '', messageOf)
    let emptyVolumes = false
    for (let round = 0; round < 12; round++) {
      let advice = await attempt(this.#deployProject({ hasWorker: true, backup: { to: '/nas' }, emptyVolumes }))
      if (advice === '') {
        await this.settle()
        const [deploy] = this.leader.operations.list().filter(({ kind }) => kind === 'deploy')
        await attempt(this.leader.projects.control('shop', 'start', 'ada'))
        await this.settle()
        const statuses = cluster.orchestrator.list(MEMBERS)
        if (deploy?.state === 'succeeded' && statuses.every(({ healthy }) => healthy > 0)) {
          for (const service of MEMBERS)
            assert.deepEqual(this.versionsOf(service), [this.#wanted.get(deploy.id)?.get(service)])
          assert.deepEqual(
            [...cluster.hosts.keys()].sort(),
            MEMBERS.map((service) => `${service}.example`),
          )
          return assert.equal(this.leader.serviceBackups.get('shop-db').settings?.to, '/nas')
        }
      }
      advice += cluster.orchestrator
        .list(MEMBERS)
        .flatMap(({ problems }) => problems)
        .join(' ')
      emptyVolumes ||= /--empty-volumes/.test(advice)
      for (let depth = 0; depth < 4 && advice !== ''; depth++) {
        heard.push(advice)
        advice = await attempt(this.#follow(advice))
      }
    }
    assert.fail(`The advice does not lead back to a running shop:\n${heard.join('\n')}`)
  }

  async #follow(advice: string): Promise<unknown> {
    const { orchestrator, operations } = this.leader
    const [, id, force] = /p2p operations cancel (\d+)( --force)?/.exec(advice) ?? []
    const [, service, to = ''] = /p2p move (\S+) (w\d) --without-data/.exec(advice) ?? []
    const [, drained] = /p2p undrain (w\d|NODE)/.exec(advice) ?? []
    if (id !== undefined) {
      this.#coverage.add('followed a cancel')
      await this.#cancel(Number(id), force !== undefined)
      return void (await operations.ended(Number(id)))
    }
    if (service !== undefined) {
      this.#coverage.add('followed a move')
      return orchestrator.move(service, { to, withoutData: true }, 'ada')
    }
    if (drained !== undefined)
      for (const nodeId of orchestrator.drains().keys()) await operations.undrain(nodeId, 'ada')
    // Advice without a command is to wait.
    await new Promise((resolve) => this.cluster.clock.after(15_000, () => resolve(undefined)))
    return undefined
  }
}

test('operations report what runs, are refused only for a reason, lose no file, and leave a way back to a running shop', async () => {
  const coverage = new Set<string>()
  const property = fc.asyncProperty(
    fc.array(EVENT, { minLength: 4, maxLength: 9 }),
    fc.boolean(),
    async (events, isPatient) => {
      const world = new World(coverage)
      try {
        await world.start()
        for (const event of events) await world.apply(event)
        if (isPatient) await world.settle()
        await world.recover()
      } finally {
        await world.cluster.stop()
      }
    },
  )
  await fc.assert(property, { numRuns: Number(process.env['P2P_TEST_RUNS'] ?? 40), endOnFailure: true, unbiased: true })
  const expected = [
    'accepted during an operation',
    'refused as busy',
    'cancelled',
    'failed',
    'followed a cancel',
    'followed a move',
  ]
  assert.deepEqual(
    expected.filter((each) => !coverage.has(each)),
    [],
  )
  assert.ok(coverage.size >= 20, [...coverage].join())
})

const PARTS = ['database', 'volume', 'service'] as const
type Part = (typeof PARTS)[number]
const WAYS = ['no key', 'carry over', 'start empty'] as const
const INTERRUPTIONS = [
  'none',
  'cancel',
  'force cancel',
  'lose leader',
  'shop-web',
  'shop-jobs',
  'add',
  'apply',
] as const

const EDIT = fc.record({
  command: fc.constantFrom(
    'rename',
    'rename',
    'rename',
    'rename',
    'rotate',
    'rotate',
    'rotate',
    'import',
    'import',
    'drop',
    'revert',
    'remove',
  ),
  part: fc.constantFrom(...PARTS),
  way: fc.constantFrom(...WAYS),
  prune: fc.boolean(),
  /** A service or a call of the database stands for its failure. */
  interruption: fc.constantFrom(...INTERRUPTIONS),
  gapMs: fc.constantFrom(0, 500, 1_500, 2_500),
})
type Edit = typeof EDIT extends fc.Arbitrary<infer Value> ? Value : never

/** What a file calls each part, and the name of the data that this stands for. */
type Naming = Record<Part, { key: string; data: string; isDropped?: boolean }>

/** Edits a project's file and rotates its password, and checks what the workers run at every start. */
class EditedShop {
  readonly shop = new Shop()
  readonly violations: string[] = []
  readonly #coverage: Set<string>
  readonly #commits: Naming[] = [
    {
      database: { key: 'db', data: 'shop-db' },
      volume: { key: 'uploads', data: 'uploads' },
      service: { key: 'wiki', data: 'shop-wiki' },
    },
  ]
  /** The first data, and all that was asked to start empty. These keys stay in the file. */
  readonly #asked = ['shop-db', 'uploads', 'shop-wiki']
  #names = 0

  constructor(coverage: Set<string>) {
    this.#coverage = coverage
    this.shop.onChange = () => this.#check()
  }

  get #naming(): Naming {
    return this.#commits.at(-1) ?? assert.fail()
  }

  #check(): void {
    for (const { name, secrets = {}, volumes = {}, uses = {} } of this.shop.specs()) {
      const data = ['shop-web', 'shop-jobs'].includes(name)
        ? Object.values(volumes).map((volume) => volume.name)
        : [name]
      if (data.some((each) => !this.#asked.includes(each))) this.violations.push(`${name} runs on empty data`)
      for (const target of Object.values(uses)) {
        this.#coverage.add(`signed in as ${secrets['user']}`)
        if (this.shop.logins.get(parseUse(target).service)?.get(secrets['user'] ?? '') !== secrets['password'])
          this.violations.push(`${target} refuses ${name} as ${secrets['user']}`)
      }
    }
  }

  #fileOf({ database, volume, service }: Naming): ShopFile {
    const url = database.isDropped ? undefined : database.key
    return {
      ...(url && { [url]: { database: 'postgres', name: database.data } }),
      ...(!service.isDropped && { [service.key]: { hasData: true, name: service.data } }),
      web: { url, volumes: volume.isDropped ? [] : [`${volume.key}=${volume.data}`], startEmpty: this.#asked },
      jobs: { url },
    }
  }

  async commit(naming: Naming = this.#naming, edit?: Edit): Promise<void> {
    const file = this.#fileOf(naming)
    if (edit) await this.#interrupt(edit, () => this.shop.send(this.shop.request(file, { prune: edit.prune })))
    await this.shop.deploy(file, { prune: edit?.prune })
    this.shop.filled.add(naming.database.data)
    this.#commits.push(naming)
  }

  async #interrupt({ command, interruption, gapMs }: Edit, begin: () => Promise<number | undefined>): Promise<void> {
    const { shop } = this
    const id = await begin().finally(() => (shop.fails = (what) => what === interruption))
    await shop.cluster.pass(gapMs)
    if (id !== undefined && shop.leader.operations.get(id)?.state === 'running') {
      if (interruption === 'lose leader') await shop.cluster.loseCoordinatorsPower()
      const cancel = (isForced: boolean): Promise<unknown> =>
        shop.leader.operations.cancel(id, { by: 'eve', mayRestorePrivileges: true, isForced })
      if (interruption.endsWith('cancel')) await cancel(false)
      if (interruption === 'force cancel') await shop.cluster.settled().then(() => cancel(true))
      this.#coverage.add(`${command}: ${interruption}`)
    }
    const state = await shop.ended(id)
    if (!interruption.endsWith('cancel')) this.#coverage.add(`${command} ${state}`)
    shop.fails = () => false
  }

  /** Plays the client of an import. Nothing else may change the project meanwhile, but a shell can still reach the database. */
  async #import(database: string, { interruption }: Edit): Promise<number | undefined> {
    const { shop } = this
    const { orchestrator, databases, operations } = shop.leader
    const { release, signal } = await orchestrator.prepareImport(database, databases.transferPlace(database), 'ada')
    const others = [
      databases.rotate(database, 'eve'),
      shop.send(shop.request(this.#fileOf(this.#naming), { force: true })),
    ]
    const refused = Promise.all(others.map((other) => assert.rejects(other, { code: 'P2P_DEPLOY_BUSY' })))
    await Promise.all([refused, shop.cluster.pass(21_000)])
    orchestrator.requireStableData(database)
    signal.addEventListener('abort', () => void release(undefined))
    if (!/cancel|leader/.test(interruption)) void release(interruption === 'none' ? 0 : 1)
    return operations.list().find(({ kind }) => kind === 'import')?.id
  }

  async apply(edit: Edit): Promise<void> {
    const { command, part, way, prune } = edit
    const { shop } = this
    const naming = this.#naming
    switch (command) {
      case 'rotate':
        if (naming.database.isDropped) return undefined
        return this.#interrupt(edit, async () => (await shop.leader.databases.rotate(naming.database.data, 'ada')).id)
      case 'import':
        return naming.database.isDropped
          ? undefined
          : this.#interrupt(edit, () => this.#import(naming.database.data, edit))
      case 'drop':
        return this.commit({ ...naming, [part]: { ...naming[part], isDropped: true } }, edit)
      case 'revert':
        return this.commit(this.#commits.at(-2), edit)
      case 'remove':
        await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
        await this.apply({ ...edit, command: 'rename' })
        return this.commit()
      case 'rename': {
        const key = `${part}${++this.#names}`
        const data = way === 'carry over' ? naming[part].data : part === 'volume' ? key : `shop-${key}`
        const renamed = { ...naming, [part]: { key, data } }
        this.#coverage.add(`${part}: ${way}`).add(naming[part].isDropped ? 'in two commits' : 'in one commit')
        if (way === 'start empty') this.#asked.push(data)
        if (way !== 'no key') return this.commit(renamed, edit)
        return shop
          .deploy(this.#fileOf(renamed), { prune })
          .catch((error: unknown) => assert.match(messageOf(error), new RegExp(`"start-empty: ${data}"`)))
      }
    }
  }
}

test('through renames, imports and interrupted rotations, no service runs on empty data unasked, or with a refused password', async () => {
  const coverage = new Set<string>()
  const property = fc.asyncProperty(fc.array(EDIT, { minLength: 6, maxLength: 10 }), async (edits) => {
    const world = new EditedShop(coverage)
    try {
      await world.shop.start()
      await world.commit()
      for (const [index, edit] of edits.entries()) {
        await world.apply(edit)
        assert.deepEqual(world.violations, [], `Edit ${index}: ${world.violations[0]}`)
      }
    } finally {
      await world.shop.cluster.stop()
    }
  })
  await fc.assert(property, { numRuns: Number(process.env['P2P_TEST_RUNS'] ?? 40), endOnFailure: true, unbiased: true })
  const expected = [
    ...PARTS.flatMap((part) => WAYS.map((way) => `${part}: ${way}`)),
    'rotate: cancel',
    'rotate: lose leader',
    'import: cancel',
    'import: lose leader',
    'import failed',
    'rotate failed',
    'rotate succeeded',
    'signed in as app_2',
    'in two commits',
  ]
  assert.deepEqual(
    expected.filter((each) => !coverage.has(each)),
    [],
  )
})

/* Generates a project's traffic, troubles and outages around a change at second 0, and puts that change on trial. */
import { SimulatedRandom } from '../../../../src/testing/index.ts'
import { TrialWorld } from './trial-world.ts'

const STEP_S = 5
const BEFORE_S = 300
const AFTER_S = 660
/** The leader notices this late that the node of a database is lost. */
const DETECTION_S = 15
const PAGE = { headers: { accept: 'text/html' } }

export const BREAKAGES = [
  'a route',
  'half of the requests',
  'one visitor in eight',
  'the sign-in',
  'the redirect after a sign-in',
  'a page',
  'a method',
  'a task, with retries',
  'a worker',
] as const
export type Breakage = (typeof BREAKAGES)[number]

/** Something that sends requests for a while, and then leaves. */
interface Session {
  address: string
  path: string
  requestsLeft: number
  gapS: number
  /** Whether it has trouble of its own, such as a damaged account. */
  isTroubled: boolean
  /** From 0 to 1. A fault that affects some visitors affects the lowest. */
  lot: number
}

type Period = (atS: number) => boolean

export class GeneratedProject {
  /** The circumstances that have occurred. */
  readonly met = new Set<string>()
  readonly #random: SimulatedRandom
  readonly #breakage: Breakage | undefined
  readonly #drawn: ReturnType<GeneratedProject['draw']>
  #sessions: Session[] = []
  #retries: number[] = []
  #startedMs = 0
  #wasDown = false

  constructor(seed: number, breakage?: Breakage) {
    this.#random = new SimulatedRandom(seed)
    this.#breakage = breakage
    this.#drawn = this.draw()
  }

  /** What a breakage affects is busy enough to show it. A healthy change meets any traffic, and outages too. */
  draw() {
    const isHealthy = this.#breakage === undefined
    const usualShare = (): number => (this.#chance(0.3) ? this.#between(0.001, isHealthy ? 0.1 : 0.01) : 0)
    const perS = (isAffected: boolean): number => (isAffected ? this.#between(0.5, 3) : this.#between(0.01, 3))
    const routeCount = Math.round(this.#between(2, 30))
    const hasHost = this.#breakage === 'a task, with retries' ? false : this.#chance(0.8)
    const isOfSite = BREAKAGES.slice(0, 6).includes(this.#breakage as 'a route')

    return {
      hasHost: hasHost || isOfSite,
      routes: Array.from({ length: routeCount }, (_, index) => ({
        path: index === 0 ? '/checkout' : `/${'abcdefghijklmnopqrstuvwxyzABCD'[index]}`,
        perS: index === 0 ? perS(isOfSite) : perS(false) / Math.sqrt(index),
        usualShare: usualShare(),
        isBursting: this.#period(0.05, 2, 30),
      })),
      requestsPerSession: this.#between(1, 4),
      troubledShare: this.#chance(0.3) ? this.#between(0.001, isHealthy ? 0.05 : 0.01) : 0,
      pages: {
        perS: perS(this.#breakage === 'a page' || this.#breakage?.includes('sign-in') === true) / 2,
        signedOutShare: 3 * usualShare(),
      },
      methods: ['reserve', 'refund', 'report'].map((name, index) => ({
        name,
        perS: perS(index === 0 && !isHealthy),
        usualShare: usualShare(),
      })),
      jobs: { perS: perS(this.#breakage === 'a worker'), usualShare: usualShare() },
      incidents: {
        burst: this.#period(0.5, 2, 30),
        scan: this.#period(0.5, 10, 300),
        stuckVisitor: this.#period(0.3, 10, 300),
        poisonTask: this.#period(0.3, STEP_S, STEP_S),
        crawler: this.#period(0.3, 10, 300),
        rush: this.#period(0.3, 30, 400),
        lull: this.#period(0.3, 30, 400),
        lostNode: this.#period(isHealthy ? 0.2 : 0, 10, 400),
        externalOutage: this.#period(0.02, 10, 400),
        newLeader: this.#period(isHealthy ? 0.1 : 0, STEP_S, STEP_S),
        nextChange: this.#period(isHealthy ? 0.3 : 0, STEP_S, STEP_S),
      },
      /** Some workers have always crashed now and then. */
      crashGapS: this.#chance(0.1) ? this.#between(60, 86_400) : Infinity,
      crashesInOutages: this.#chance(0.4),
      /** Not every driver's error is recognised as a lost connection. */
      outageCause: this.#chance(0.8) ? 'dependency' : 'exit',
    }
  }

  /** @param look is called after each step from the change on, and returns true to stop */
  async run(look: (world: TrialWorld, atS: number) => boolean): Promise<TrialWorld> {
    const { hasHost, incidents, crashGapS } = this.#drawn
    const world = await TrialWorld.open()
    world.hasHost = hasHost
    this.met.add(hasHost ? 'host' : 'no host')
    if (crashGapS < Infinity)
      await world.run(3_000, () => this.#chance(30 / crashGapS) && this.#crash(world, 'exit'), 30)

    for (let atS = -BEFORE_S; atS < AFTER_S; atS += STEP_S) {
      for (const [name, isActive] of Object.entries(incidents)) if (isActive(atS)) this.met.add(name)
      if (incidents.newLeader(atS)) await world.electLeader()
      if (atS === 0 || (atS > 0 && incidents.nextChange(atS))) {
        await world.change()
        this.#startedMs = world.clock.nowMs()
      }

      await this.#step(world, atS)
      if (atS >= 0 && look(world, atS + STEP_S)) break
    }
    return world
  }

  async #step(world: TrialWorld, atS: number): Promise<void> {
    const { hasHost, incidents, crashGapS, crashesInOutages, outageCause } = this.#drawn
    const isDown = incidents.lostNode(atS) || incidents.externalOutage(atS)
    world.isDatabaseDown = incidents.lostNode(atS) && incidents.lostNode(atS - DETECTION_S)

    const now = {
      atS,
      isFailing: isDown || incidents.burst(atS),
      volume: (incidents.rush(atS) ? 3 : 1) * (incidents.lull(atS) ? 0.2 : 1),
      broken: atS >= 0 && world.undone.length === 0 ? this.#breakage : undefined,
    }
    if (hasHost) this.#sendRequests(world, now)
    if (hasHost) this.#viewPages(world, now)
    this.#work(world, now)
    world.reportRoutes()
    await world.run(STEP_S, undefined, STEP_S)

    if (isDown && crashesInOutages) this.#crash(world, outageCause, this.#wasDown ? 500 : undefined)
    else if (this.#chance(STEP_S / crashGapS)) this.#crash(world, 'exit')
    this.#wasDown = isDown
  }

  #sendRequests(world: TrialWorld, { atS, isFailing, volume, broken }: Moment): void {
    const { routes, requestsPerSession, troubledShare, incidents } = this.#drawn
    for (const { path, perS } of routes) {
      this.#times((volume * perS) / requestsPerSession, () => {
        const isTroubled = this.#chance(troubledShare)
        const requestsLeft = Math.ceil(this.#random.float() * (2 * requestsPerSession - 1)) * (isTroubled ? 3 : 1)
        const gapS = this.#between(1, 10)
        this.#sessions.push({
          address: this.#address(),
          path,
          requestsLeft,
          gapS,
          isTroubled,
          lot: this.#random.float(),
        })
        if (isTroubled) this.met.add('troubled visitor')
      })
    }

    const byPath = new Map(routes.map((route) => [route.path, route]))
    for (const session of this.#sessions) {
      const { address, path, gapS, isTroubled, lot } = session
      const { usualShare, isBursting } = byPath.get(path) as (typeof routes)[number]
      this.#times(1 / gapS, () => {
        if (session.requestsLeft-- <= 0) return
        const isBroken = path === '/checkout' && this.#breaksRequest(broken, lot)
        const hasFailed = isBroken || isFailing || isTroubled || isBursting(atS) || this.#chance(usualShare)
        world.request(path, hasFailed ? 500 : 200, address)
      })
    }
    this.#sessions = this.#sessions.filter(({ requestsLeft }) => requestsLeft > 0)

    if (incidents.stuckVisitor(atS)) this.#times(0.5, () => world.request('/checkout', 500, '198.51.100.1'))
    if (!incidents.scan(atS)) return
    for (const path of ['/.env', '/wp-login.php', '/b', '/account'])
      this.#times(0.2, () =>
        world.visit(path, this.#chance(0.3) ? 500 : 403, `203.0.113.${Math.floor(5 * this.#random.float())}`),
      )
  }

  #breaksRequest(broken: Breakage | undefined, lot: number): boolean {
    if (broken === 'half of the requests') return this.#chance(0.5)
    return broken === 'a route' || (broken === 'one visitor in eight' && lot < 1 / 8)
  }

  #viewPages(world: TrialWorld, { atS, isFailing, volume, broken }: Moment): void {
    const { pages, incidents } = this.#drawn
    this.#times(volume * pages.perS, () => {
      const address = this.#address()
      world.visit('/', isFailing ? 500 : 200, address, PAGE)
      // Some visitors leave at once, or run no scripts.
      if (isFailing || broken === 'a page' || this.#chance(0.1)) return

      const isSignedOut = broken === 'the sign-in' || this.#chance(pages.signedOutShare)
      world.visit('/account', isSignedOut ? 401 : 200, address)

      const isSentBack = broken === 'the redirect after a sign-in' || (!broken && isSignedOut)
      world.visit('/session', 303, address, { location: isSentBack ? `/login?from=${address}` : '/account' })
    })
    if (incidents.crawler(atS)) this.#times(0.5, () => world.visit('/', 200, '198.51.100.2', PAGE))
  }

  #work(world: TrialWorld, { atS, isFailing, volume, broken }: Moment): void {
    const { methods, jobs, incidents } = this.#drawn
    const retryLater = (): unknown =>
      this.#retries.push(...[1, 3, 7, 15, 31, 63, 127, 255].map((delayS) => atS + delayS))
    for (const { name, perS, usualShare } of methods) {
      this.#times(volume * perS, () => {
        const isBroken = name === 'reserve' && (broken === 'a method' || broken === 'a task, with retries')
        world.call(name, isBroken || isFailing || this.#chance(usualShare))
        if (isBroken && broken === 'a task, with retries') retryLater()
      })
    }

    if (incidents.poisonTask(atS)) retryLater()
    for (const _ of this.#retries.filter((dueS) => dueS <= atS)) {
      world.call('reserve', true)
      world.print('ERROR', 'the task has failed')
    }
    this.#retries = this.#retries.filter((dueS) => dueS > atS)

    this.#times(volume * jobs.perS, () => {
      const hasFailed = broken === 'a worker' || isFailing || this.#chance(jobs.usualShare)
      world.print(hasFailed ? 'ERROR' : 'INFO', hasFailed ? 'the job has failed' : 'the job is done')
    })
  }

  #crash(world: TrialWorld, cause: string, ranMs?: number): void {
    world.crash('worker', ranMs ?? world.clock.nowMs() - this.#startedMs - this.#random.float() * 4_000, { cause })
    this.#startedMs = world.clock.nowMs()
    this.met.add('crash')
  }

  /** Acts for each event of a Poisson process during one step. */
  #times(perS: number, act: () => void): void {
    const gapS = (): number => -Math.log(1 - this.#random.float()) / perS
    for (let atS = gapS(); atS < STEP_S; atS += gapS()) act()
  }

  #period(probability: number, minS: number, maxS: number): Period {
    const fromS = this.#chance(probability) ? this.#random.float() * (BEFORE_S + AFTER_S) - BEFORE_S : Infinity
    const toS = fromS + this.#between(minS, maxS)
    return (atS) => atS >= fromS && atS < toS
  }

  #address(): string {
    return `10.0.${Math.floor(this.#random.float() * 16)}.${Math.floor(this.#random.float() * 256)}`
  }

  #between(min: number, max: number): number {
    return min * (max / min) ** this.#random.float()
  }

  #chance(probability: number): boolean {
    return this.#random.float() < probability
  }
}

interface Moment {
  atS: number
  /** Whether everything fails, for a reason that no change has caused. */
  isFailing: boolean
  /** A factor on the usual traffic. */
  volume: number
  broken: Breakage | undefined
}

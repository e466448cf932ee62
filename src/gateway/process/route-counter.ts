import { pathPattern } from '../contract/path-pattern.ts'
import { noRouteTraffic, OTHER_ROUTES, type RouteTraffic } from '../contract/route-traffic.ts'
import { shareLimit } from '../../base/services/fair-share.ts'
import { guessProject } from '../../base/services/project-index.ts'

/** Limits on the routes of one report. The first keeps the pages of `/blog/` from crowding out `/cart`. */
const ROUTES_MAX = { folder: 60, host: 200, all: 600 }
/** Scanners try countless paths. */
const NOT_FOUND = '(not found)'

export function routeOf(method: string, url: string): string {
  return `${method.slice(0, 16)} ${pathPattern(url)}`
}

interface HostCounts<Row> {
  project: string
  routes: Map<string, Row>
  /** The number of routes with each method and first segment. */
  folders: Map<string, number>
}

/** Holds a row for each route between two reports. It runs for every request, so the node does the costly grouping. */
export class RouteRows<Row> {
  readonly #createRow: () => Row
  readonly #hosts = new Map<string, HostCounts<Row>>()
  readonly #sizes = new Map<string, number>()
  #size = 0

  constructor(createRow: () => Row) {
    this.#createRow = createRow
  }

  /** Returns the row of a route, or that of a wider one if there are too many. */
  row(host: string, route: string, service = ''): Row {
    let counts = this.#hosts.get(host)
    if (!counts)
      this.#hosts.set(host, (counts = { project: guessProject(service), routes: new Map(), folders: new Map() }))
    return counts.routes.get(route) ?? this.#add(counts, route)
  }

  /** Returns and resets the counters. */
  take(): [host: string, routes: [route: string, row: Row][]][] {
    const taken = [...this.#hosts].map(([host, { routes }]): [string, [string, Row][]] => [host, [...routes]])
    this.#hosts.clear()
    this.#sizes.clear()
    this.#size = 0
    return taken
  }

  #add({ project, routes, folders }: HostCounts<Row>, route: string): Row {
    let name = OTHER_ROUTES
    const ofProject = this.#sizes.get(project) ?? 0
    if (routes.size < ROUTES_MAX.host && ofProject < shareLimit(this.#size, ROUTES_MAX.all)) {
      const root = route.indexOf('/')
      const folder = route.slice(0, Math.max(root, route.indexOf('/', root + 1)) + 1)
      const count = folders.get(folder) ?? 0
      folders.set(folder, count + 1)
      name = count < ROUTES_MAX.folder ? route : `${folder}${route.includes('/', folder.length) ? '**' : '*'}`
    }
    let row = routes.get(name)
    if (!row) {
      routes.set(name, (row = this.#createRow()))
      this.#sizes.set(project, ofProject + 1)
      // Every host has this row, so counting it would let many hosts fill the report.
      if (name !== OTHER_ROUTES) this.#size++
    }
    return row
  }
}

/** Counts the completed requests by route. */
export class RouteCounter extends RouteRows<RouteTraffic> {
  constructor() {
    super(noRouteTraffic)
  }

  /** Returns the counters to which a request belongs. */
  of(host: string, route: string, status: number, service?: string): RouteTraffic {
    return this.row(host, status === 404 ? NOT_FOUND : route, service)
  }
}

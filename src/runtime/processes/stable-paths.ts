import { KEPT_HOME } from '../../base/services/home-files.ts'
import { isWithin } from '../../base/system/is-within.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { followLinks } from './granted-path.ts'
import type { Bind } from './sandbox-view.ts'

const ROOT = '/service'

/**
 * Gives a sandboxed service's folders the same paths on every node and in every environment, because programs store such paths. The real
 * paths stay visible for the programs that have stored those. Each method returns the path to tell the service.
 */
export class StablePaths {
  /** The mounts for the paths that have been returned. */
  readonly binds: Bind[] = []
  readonly #isAvailable: boolean

  constructor(stateDirectory: string, { folder, generation, permissions, source }: ServiceSpec, hasSandbox: boolean) {
    const overlaps = (path: string): boolean => isWithin(path, ROOT) || isWithin(ROOT, followLinks(path).real)
    // A local service folder or a source under `p2p dev` never moves, and its operator's tools know its real paths.
    this.#isAvailable =
      hasSandbox &&
      generation !== undefined &&
      !source &&
      ![stateDirectory, folder, ...permissions.read, ...permissions.write].some(overlaps)
  }

  data(real: string): string {
    return this.#show(real, 'data')
  }

  home(real: string): string {
    return this.#show(real, 'home')
  }

  /** The program controls what is at that path, so the sandbox gets a link instead of a mount. */
  keptHome(real: string): string {
    if (!this.#isAvailable) return real
    const target = `${ROOT}/home`
    this.binds.push({ source: `${ROOT}/data/${KEPT_HOME}`, target, isLink: true })
    return target
  }

  volumes(real: Readonly<Record<string, string>>): Record<string, string> {
    return Object.fromEntries(Object.entries(real).map(([name, path]) => [name, this.#show(path, `volumes/${name}`)]))
  }

  #show(source: string, name: string): string {
    if (!this.#isAvailable) return source
    const target = `${ROOT}/${name}`
    this.binds.push({ source, target })
    return target
  }
}

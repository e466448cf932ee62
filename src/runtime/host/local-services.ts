import type { ServiceKind } from '../../base/services/service-name.ts'
import { basename } from 'node:path'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { checkSpec } from './check-spec.ts'
import { findServiceFolders, specOfFolder } from './service-folders.ts'

export interface LocalServicesNeeds {
  files: Files
  log: Logger
}

export interface LocalServicesOptions {
  /** Directory with one subdirectory per service. If undefined, only deployed services run. */
  servicesDirectory: string | undefined
  /** Default kind for services whose manifest sets none. */
  kindDefault: ServiceKind
}

/** Reads the services in this node's services directory, as opposed to deployed services. */
export class LocalServices {
  readonly #needs: LocalServicesNeeds
  readonly #options: LocalServicesOptions
  /** For each directory that is not a valid service, the reason that was logged most recently. */
  readonly #loggedUnusable = new Map<string, string>()

  constructor(needs: LocalServicesNeeds, options: LocalServicesOptions) {
    this.#needs = needs
    this.#options = options
  }

  async folders(): Promise<string[]> {
    const { servicesDirectory } = this.#options
    if (servicesDirectory === undefined) return []
    const { services, unusable } = await findServiceFolders(this.#needs, servicesDirectory)
    for (const [folder, { why, remedy }] of unusable) {
      if (this.#loggedUnusable.get(folder) === why) continue
      this.#loggedUnusable.set(folder, why)
      this.#needs.log.warning(`Skipping ${folder}: ${why}. To fix this, ${remedy}`)
    }
    return services
  }

  async specOf(folder: string): Promise<ServiceSpec> {
    const spec = await specOfFolder(this.#needs.files, folder, this.#options.kindDefault)
    checkSpec(spec)
    if (spec.manifest.singleton) {
      const message = '"singleton" is not enforced for a local service folder. To enforce it, use p2p deploy'
      this.#needs.log.warning(message, { folder })
    }
    return spec
  }

  /** Returns a spec with which to list a folder that `specOf` has rejected. */
  listedSpecOf(folder: string): Promise<ServiceSpec> {
    return specOfFolder(this.#needs.files, folder, this.#options.kindDefault).catch(() => bareSpec(folder))
  }
}

/** Returns a placeholder spec for a folder whose manifest cannot be read. */
function bareSpec(folder: string): ServiceSpec {
  return {
    name: basename(folder),
    version: '',
    folder,
    kind: 'process',
    instances: 1,
    manifest: {},
    permissions: { net: false, childProcess: false, read: [], write: [] },
    config: {},
    secrets: {},
  }
}

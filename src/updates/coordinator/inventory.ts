import { hash } from 'node:crypto'
import type { Membership } from '../../base/cluster/member.ts'
import { databaseTitle } from '../../base/services/databases.ts'
import { BUNDLED_NODE } from '../../builds/contract/build.ts'
import { healthFields } from '../../builds/packing/image-defaults.ts'
import { type ImageConfig, parseImageConfig, programIn } from '../../bundles/image/bundle-image.ts'
import { type ArtifactFacts, type ArtifactStore, readBundleManifest } from '../../bundles/index.ts'
import type { DatabaseActivities } from '../../databases/contract/activity.ts'
import { isDatabase } from '../../databases/engines/recognition.ts'
import type { Deployment, DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import { isWholeSite, type Manifest } from '../../service/index.ts'
import type { OutdatedItem } from '../contract/updates.ts'
import type { ImageSummary, UsedImage } from '../plan/compare-images.ts'

const CACHED_MAX = 4_096
/** A summary is stored, and an image can declare anything. */
const SUMMARY = { entriesMax: 32, charactersMax: 128 }

export interface InventoryNeeds {
  bundles: Pick<ArtifactStore, 'get' | 'read'>
  projects: Pick<Projects, 'sourceOf'>
  membership: Pick<Membership, 'get'>
  activity: Pick<DatabaseActivities, 'supports' | 'read'>
}

/** What one service runs on. */
export interface ServiceParts {
  /** The bundle that names the images: the service's own, or the source of its build. */
  bundle: string
  images: readonly UsedImage[]
  /** The Node.js that its build has downloaded. */
  node?: { version: string; range: string }
  /** A program's command line and variables in lower case, which name the machine's runtimes that it uses. */
  command?: string
  /** A part that no registry can be asked about. */
  unchecked?: Pick<OutdatedItem, 'kind' | 'name' | 'running' | 'reason'>
}

/** Reads from the stored bundles what each service runs on. */
export class Inventory {
  readonly #needs: InventoryNeeds
  /** By bundle, whose content never changes. */
  readonly #images = new Map<string, UsedImage[]>()
  /** What installed database servers said at the last check, by {@link serverKey}. */
  readonly #serverVersions = new Map<string, string>()

  constructor(needs: InventoryNeeds) {
    this.#needs = needs
  }

  async partsOf(status: DeploymentStatus, signal: AbortSignal): Promise<ServiceParts> {
    const { bundles, projects } = this.#needs
    const { project, artifact } = status.deployment
    const source = project === undefined ? undefined : projects.sourceOf(project, artifact)
    const bundle = source ?? artifact
    const facts = bundles.get(artifact)
    if (facts && !facts.image) return { bundle, images: [], ...this.#partsOfProgram(status, facts, source) }

    if (facts && source === undefined && facts.manifest.container?.image === undefined) {
      const reason = 'The cluster does not have the source of this image. In its folder, run: p2p deploy --pull'
      return { bundle, images: [], unchecked: { kind: 'base image', name: 'Base images', reason } }
    }

    const images = facts && (await this.#imagesIn(bundle, facts, signal).catch(() => undefined))
    if (images) return { bundle, images }

    const reason = 'The leader cannot read its bundle. Deploy it again'
    return {
      bundle,
      images: [],
      unchecked: { kind: 'image', name: facts?.manifest.container?.image ?? 'Bundle', reason },
    }
  }

  /** A server's package may have been updated since its node started, so only the server knows what it runs. */
  async askServer(deployment: Deployment): Promise<void> {
    const { activity } = this.#needs
    if (deployment.database?.form !== 'program' || !activity.supports(deployment.service)) return

    const reading = await activity.read(deployment.service, {}).catch(() => undefined)
    if (this.#serverVersions.size >= CACHED_MAX) this.#serverVersions.clear()
    if (reading) this.#serverVersions.set(serverKey(deployment), reading.version)
    else this.#serverVersions.delete(serverKey(deployment))
  }

  #partsOfProgram(
    { deployment, instances, bucket }: DeploymentStatus,
    { manifest }: ArtifactFacts,
    source: string | undefined,
  ): Pick<ServiceParts, 'node' | 'unchecked' | 'command'> {
    const { service, database } = deployment
    if (isWholeSite(manifest)) return {}

    if (database) {
      const servers = instances.flatMap(({ nodeId }) => this.#needs.membership.get(nodeId)?.record.servers ?? [])
      const matching = servers.filter((server) => `${server}.`.startsWith(`${database.kind}:${database.version}.`))
      const installed = [...new Set(matching)].map((server) => server.split(':')[1]).join(', ')
      const running =
        this.#serverVersions.get(serverKey(deployment)) ?? (installed ? `${installed} at the node's start` : undefined)
      const reason = `The machine's package manager updates it. Afterwards, run: p2p restart ${service}`
      return { unchecked: { kind: 'database', name: databaseTitle(database), running, reason } }
    }

    if (bucket) {
      const running = [...new Set(bucket.copies.flatMap(({ version }) => version ?? []))].join(', ') || undefined
      const reason = `Replace the program garage on each node. Afterwards, run: p2p restart ${service}`
      return { unchecked: { kind: 'database', name: 'Garage', running, reason } }
    }

    const [, version, range] = /^(\S+) (.+)$/.exec(manifest.exec?.env?.[BUNDLED_NODE] ?? '') ?? []
    if (version && range && source !== undefined) return { node: { version, range } }

    const reason =
      "It is the machine's, or came with the app. Restart the service after the machine's updates, or deploy it again"
    const command = JSON.stringify(manifest.exec ?? '').toLowerCase()
    return { command, unchecked: { kind: 'runtime', name: 'Runtime', running: version, reason } }
  }

  async #imagesIn(bundle: string, running: ArtifactFacts, signal: AbortSignal): Promise<UsedImage[]> {
    const known = this.#images.get(bundle)
    if (known) return known

    const { image, bases, manifest } = await readBundleManifest(this.#needs.bundles.read(bundle, 0, signal), signal)
    const named = bases ?? [{ name: manifest.container?.image ?? '', config: image?.config ?? '' }]
    const ownKind = isDatabase(running) ? 'database' : 'image'
    const images = named.map(({ name, config }): UsedImage => {
      const facts = parseImageConfig(config)
      const summary = summaryOf(facts)
      const inherited = inheritedSettings(manifest, summary)
      return { kind: bases ? 'base image' : ownKind, name, platform: facts.platform, running: summary, inherited }
    })

    if (this.#images.size >= CACHED_MAX) this.#images.clear()
    this.#images.set(bundle, images)
    return images
  }
}

function serverKey({ service, generation }: Deployment): string {
  return `${service} ${generation}`
}

/** A stored summary is reused until its image changes, so it may lack a field that a later release adds. */
export function summaryOf(config: ImageConfig): ImageSummary {
  const createdMs = Date.parse(config.created ?? '')
  const cut = (text: string): string => text.slice(0, SUMMARY.charactersMax)
  const keysOf = (declared: object): string[] => Object.keys(declared).slice(0, SUMMARY.entriesMax).map(cut)
  const variables = Object.entries(programIn(config).env).slice(-SUMMARY.entriesMax)
  return {
    id: config.id,
    createdMs: createdMs > 0 ? createdMs : undefined,
    versions: Object.fromEntries(variables.map(([name, value]) => [name, cut(value)])),
    volumes: keysOf(config.Volumes ?? {}),
    ports: keysOf(config.ExposedPorts ?? {}).map((port) => port.replace('/tcp', '')),
    healthCheck: commandDigest(healthFields(config.Healthcheck ?? {}).health),
  }
}

function inheritedSettings({ container, health }: Manifest, image: ImageSummary): NonNullable<UsedImage['inherited']> {
  const ports = Object.values(container?.ports ?? {}).map(String)
  return {
    ports: ports.filter((port) => image.ports?.includes(port)),
    healthCheck: commandDigest(health) === image.healthCheck ? image.healthCheck : undefined,
  }
}

function commandDigest(health: Manifest['health']): string | undefined {
  return health?.kind === 'script' ? hash('sha256', JSON.stringify([health.command, health.args])) : undefined
}

/** Identifies a lookup. */
export function imageKey({ name, platform }: Pick<UsedImage, 'name' | 'platform'>): string {
  return `${name} ${platform}`
}

import { largestShare, shareLimit } from '../../../base/services/fair-share.ts'
import { guessProject } from '../../../base/services/project-index.ts'
import { type Clock, DAY_MS } from '../../../base/time.ts'
import type { Host } from '../../contract/gateway-admin.ts'
import { formatHost } from '../../host-name.ts'
import { HostTable } from '../../host-table.ts'
import { targetOf } from '../../tunnel/tunnel-target.ts'

const STORED_BYTES_MAX = 64 * 1024 * 1024
/** The memory for files that are still arriving, and for decoders. */
const WORKING_BYTES_MAX = 32 * 1024 * 1024
/** Each file counts this much more than its content, which also limits the number of files. */
const OVERHEAD_BYTES = 4 * 1024
/** One new file may evict from this many sites, so that storing it never blocks other requests. */
const EVICTED_SITES_MAX = 4
/** How long a retained file lasts after the service last served the file, and after the file was first found missing. */
const LIFETIME_MS = { served: 7 * DAY_MS, missing: DAY_MS }

export interface RetainedAsset {
  /** Includes the question mark. */
  readonly query: string
  readonly headers: Readonly<Record<string, string>>
  /** Cleared on eviction, so that a slow download cannot hold on to the memory. */
  body: Buffer | undefined
  readonly sizeBytes: number
  /** The generation of the service that last served it. */
  generation: string
  expiresMs: number
}

/** The retained files of one host. */
export interface AssetSite {
  readonly project: string
  readonly service: string
  /** By hostname and path, least recently served first. */
  readonly assets: Map<string, RetainedAsset>
  sizeBytes: number
  isRemoved: boolean
}

/** Holds the hashed files that have passed through this gateway, for tabs that stay open across a deploy. */
export class RetainedAssets {
  readonly #clock: Clock
  readonly #storedBytesMax: number
  #sites = new Map<string, AssetSite>()
  #siteOfHost = new Map<Host, AssetSite>()
  #storedBytes = 0
  #workingBytes = 0
  readonly #workingBytesOf = new Map<string, number>()

  constructor(needs: { clock: Clock }, { storedBytesMax = STORED_BYTES_MAX } = {}) {
    this.#clock = needs.clock
    this.#storedBytesMax = storedBytesMax
  }

  /** A host loses its retained files when it is removed, passes to another service, or gets other access rules. */
  applyHosts(hosts: readonly Host[]): void {
    const table = new HostTable(hosts)
    const earlier = this.#sites
    this.#sites = new Map()
    this.#siteOfHost = new Map()

    for (const host of hosts) {
      if (host.service === undefined) continue
      const identity = identityOf(host, table)
      const site = earlier.get(identity) ?? emptySite(host.service)
      earlier.delete(identity)
      this.#sites.set(identity, site)
      this.#siteOfHost.set(host, site)
    }

    for (const site of earlier.values()) {
      site.isRemoved = true
      for (const key of site.assets.keys()) this.delete(site, key)
    }
  }

  siteOf(host: Host): AssetSite | undefined {
    return this.#siteOfHost.get(host)
  }

  get(site: AssetSite, key: string): RetainedAsset | undefined {
    const asset = site.assets.get(key)
    if (!asset || asset.expiresMs > this.#clock.nowMs()) return asset

    this.delete(site, key)
    return undefined
  }

  set(site: AssetSite, key: string, file: Omit<RetainedAsset, 'sizeBytes' | 'expiresMs'> & { body: Buffer }): void {
    if (site.isRemoved) return
    this.delete(site, key)

    const textBytes = key.length + file.query.length + JSON.stringify(file.headers).length
    const sizeBytes = file.body.length + textBytes + OVERHEAD_BYTES
    site.assets.set(key, { ...file, sizeBytes, expiresMs: this.#clock.nowMs() + LIFETIME_MS.served })
    site.sizeBytes += sizeBytes
    this.#storedBytes += sizeBytes

    for (let round = 0; round < EVICTED_SITES_MAX && this.#isOverfull(); round++) this.#evict()
    if (this.#isOverfull()) this.delete(site, key)
  }

  /** Records that a generation of the service still has the file. */
  confirm(site: AssetSite, key: string, generation: string): void {
    const asset = site.assets.get(key)
    if (!asset) return

    asset.generation = generation
    asset.expiresMs = this.#clock.nowMs() + LIFETIME_MS.served
    site.assets.delete(key)
    site.assets.set(key, asset)
  }

  markMissing(asset: RetainedAsset): void {
    asset.expiresMs = Math.min(asset.expiresMs, this.#clock.nowMs() + LIFETIME_MS.missing)
  }

  delete(site: AssetSite, key: string): void {
    const asset = site.assets.get(key)
    if (!asset) return

    asset.body = undefined
    site.assets.delete(key)
    site.sizeBytes -= asset.sizeBytes
    this.#storedBytes -= asset.sizeBytes
  }

  /** Takes working memory for one request. @returns false if the project has used up its share */
  reserve({ project }: AssetSite, bytes: number): boolean {
    const ownBytes = (this.#workingBytesOf.get(project) ?? 0) + bytes
    if (ownBytes > shareLimit(this.#workingBytes + bytes, WORKING_BYTES_MAX)) return false

    this.#workingBytesOf.set(project, ownBytes)
    this.#workingBytes += bytes
    return true
  }

  release({ project }: AssetSite, bytes: number): void {
    const ownBytes = (this.#workingBytesOf.get(project) ?? 0) - bytes
    if (ownBytes > 0) this.#workingBytesOf.set(project, ownBytes)
    else this.#workingBytesOf.delete(project)
    this.#workingBytes -= bytes
  }

  #isOverfull(): boolean {
    return this.#storedBytes > this.#storedBytesMax
  }

  /** Takes the oldest files from the largest site of the project that holds the most. */
  #evict(): void {
    const filled = [...this.#sites.values()].filter(({ sizeBytes }) => sizeBytes > 0)
    const share = largestShare(
      filled,
      ({ project, service }) => [project, service],
      ({ sizeBytes }) => sizeBytes,
    )
    const largest = share.reduce((a, b) => (b.sizeBytes > a.sizeBytes ? b : a))

    for (const key of largest.assets.keys()) {
      this.delete(largest, key)
      if (!this.#isOverfull()) return
    }
  }
}

function emptySite(service: string): AssetSite {
  return { project: guessProject(service), service, assets: new Map(), sizeBytes: 0, isRemoved: false }
}

/** A pause is left out, because it often surrounds a deploy. */
function identityOf(host: Host, table: HostTable): string {
  const guards = table.covering(host).flatMap(({ login, passwordHash, allow }) => [login, passwordHash, allow])
  return JSON.stringify([formatHost(host), targetOf(host), guards.filter(Boolean)])
}

import type { AgentArtifacts, UnpackedArtifact } from '../../../../src/deploy/index.ts'
import type { Manifest } from '../../../../src/service/index.ts'

/** Artifacts that are available on request unless a test overrides them. */
export class StubArtifacts implements AgentArtifacts {
  readonly present = new Set<string>()
  readonly manifests = new Map<string, Manifest>()
  manifestOf: (digest: string) => Manifest = () => ({})
  readonly fetched: string[] = []
  kind: UnpackedArtifact['kind'] = 'process'
  failure: Error | undefined
  gate: Promise<void> | undefined
  /** Reports progress for the latest download. */
  onProgress: ((progress: { bytes: number }) => void) | undefined
  /** Blocks the removal of unused artifacts until it resolves. */
  removalGate: Promise<void> | undefined

  has(digest: string): boolean {
    return this.present.has(digest)
  }

  async ensure(
    digest: string,
    signal: AbortSignal,
    onProgress?: StubArtifacts['onProgress'],
  ): Promise<UnpackedArtifact> {
    this.onProgress = onProgress
    await this.gate
    signal.throwIfAborted()
    if (!this.present.has(digest)) {
      if (this.failure) throw this.failure
      this.fetched.push(digest)
      this.present.add(digest)
    }
    return {
      folder: `/artifacts/${digest}`,
      manifest: this.manifests.get(digest) ?? this.manifestOf(digest),
      kind: this.kind,
    }
  }

  async keepOnly(wanted: () => ReadonlySet<string>): Promise<void> {
    await this.removalGate
    for (const digest of this.present) if (!wanted().has(digest)) this.present.delete(digest)
  }
}

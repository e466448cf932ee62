import type { ControlStore } from '../../../base/store/control-store.ts'
import type { PreviewSettings, PreviewStatus } from '../../contract/previews.ts'
import type { RehearsedHost } from '../../contract/rehearsals.ts'
import { Records } from '../../../deploy/coordinator/records.ts'

const SETTINGS = 'deploy/preview-settings/'
const PREVIEWS = 'deploy/preview/'

/** Only this record makes a project a preview. Its name does not. */
export interface PreviewRecord
  extends Pick<
    PreviewStatus,
    'project' | 'name' | 'runsAs' | 'branch' | 'repository' | 'by' | 'deployedAtMs' | 'expiresAtMs'
  > {
  /** Set while only agents have deployed it. It is then never seeded. */
  isOfAgent?: true
  /** Set for a rehearsal, which is never seeded either. */
  rehearsal?: { hosts: readonly RehearsedHost[]; id?: string | undefined } | undefined
  /** Set until it has been seeded. `operation` is the restore. */
  seed?: { from: string; operation?: number } | undefined
  /** Why it could not be seeded. Its next deploy tries again. */
  problem?: string | undefined
  /** `hosts` are those that it has had, whose certificates are deleted too. */
  removal?: { by: string; hosts: readonly string[] } | undefined
}

export class PreviewStore {
  /** By the name of the original project. */
  readonly settings: Records<PreviewSettings>
  /** By the name of the project that each runs as. */
  readonly previews: Records<PreviewRecord>

  constructor(store: ControlStore) {
    this.settings = new Records(store, SETTINGS)
    this.previews = new Records(store, PREVIEWS)
  }

  async load(): Promise<void> {
    await this.settings.load()
    await this.previews.load()
  }
}

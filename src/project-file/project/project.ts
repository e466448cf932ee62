import type { ApiProjectRequest } from '../../api/types.ts'
import type { ChosenBackups } from '../../backups/contract/service-backups.ts'
import type { ContainerOptions } from '../../builds/packing/pack-container.ts'
import type { PackedBundle } from '../../bundles/index.ts'
import type { PackOptions } from '../../builds/packing/pack-bundle.ts'
import type { Session } from '../../client/session/connect.ts'
import type { PackFlags } from '../service/check-options.ts'
import type { UploadedBundle } from '../service/pack-and-upload.ts'
import type { PreviewChoice } from './preview.ts'

/** An application as `p2p.yaml` or a Compose file describes it. */
export interface Project {
  name: string
  preview?: PreviewChoice | undefined
  /** The project that it is an environment of, if any. */
  environmentOf?: string | undefined
  /** The file as the user named it. */
  file: string
  /** Absolute path of the file's directory. */
  folder: string
  /** Whether the file says everything. A Compose file does not: the project keeps the hosts, grants and labels that it has. */
  isComplete: boolean
  undo?: ApiProjectRequest['undo']
  /** Whether a deploy must first pass a rehearsal. */
  rehearses?: boolean
  environment?: ApiProjectRequest['environment']
  /** The name in the cluster of the database that holds its tasks. */
  tasks?: string | undefined
  /** The members of a `p2p.yaml`, which are known without a cluster. */
  listed?: readonly ProjectFileService[]
  members(session: Session): Promise<ProjectFileService[]>
}

/** One service of a project. */
export interface ProjectFileService {
  /** Its name in the cluster. */
  name: string
  /** False declines the default for new databases. */
  backup?: ChosenBackups | false | undefined
  /** What it needs from `--grant`. Undefined if the file holds the grants. */
  grants?: readonly string[]
  /** Whether it runs a finished image, so that preparing it builds nothing. */
  namesImage?: boolean
  /** Packs and uploads it. @returns undefined if the user interrupted that */
  prepare(uploads: Uploads): Promise<WantedService | undefined>
  /** Runs the part of `prepare` that needs no cluster, and writes nothing. @throws the same errors */
  check?(): Promise<void>
  /** Returns the file and line of one of its keys, or of the service. */
  placeOf?(key?: string): string
}

export type WantedService = ApiProjectRequest['services'][number]

/** Uploads the bundles of one project, without building or sending anything twice. */
export interface Uploads {
  session: Session
  /** Tells the user of a decision. */
  note(text: string): void
  /**
   * @param flags the service's own settings, which choose its image's platform and port
   * @param worded rewords the packer's notes and errors
   */
  upload(
    flags: PackFlags,
    pack: (file: string, options: SharedOptions) => Promise<PackedBundle>,
    worded?: (text: string) => string,
  ): Promise<UploadedBundle | undefined>
}

export type SharedOptions = Pick<ContainerOptions, 'imageOf'> &
  Pick<PackOptions, 'baseOf' | 'hashes'> & { signal: AbortSignal }

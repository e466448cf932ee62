import type { NodeId } from '../../base/cluster/identity.ts'
import type { BackupSettings, ChosenBackups } from '../contract/service-backups.ts'
import type { BucketLayout } from '../../buckets/contract/layout.ts'
import type { DataPlace } from '../../deploy/plan/service-plan.ts'

/* The stored form of the steps that schedule backups and replace data. The stored names `copy` and `earlierCopies` hold IDs of unused data. */

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    /** `chosen` has the keys of the file, from which `settings` follow. A leader of 3.20 neither stores nor reads it. */
    schedule: { directory: string; settings: BackupSettings | 'none' | 'resumed'; chosen?: ChosenBackups }
    /** Lasts while a client sends an archive, which replaces one of the directories. A dump that the running server loads has none. */
    import: { service: string; directories: readonly string[] }
    /** `copy` is the ID of the result. It stays absent if the node can stage the backup only while the services are held. */
    stage: { directory: string; nodeId: NodeId; backup: BackupSource; copy?: string | undefined }
    /** Restores the data that was lost together with the coordinator, before the rollouts of a deploy. */
    recover: { directories: readonly RecoveredDirectory[]; mayStartEmpty: boolean }
    /** The halves of a major upgrade, before and after its deploy. */
    convert: { half: 'dump_old' | 'load_new'; directory: string; nodeId: NodeId; copy?: string | undefined }
    hold: {
      service: string
      /** The nodes that are given up only once they count as lost. */
      waitsFor: readonly NodeId[]
      /** The nodes that are never given up. */
      swapsOn: readonly NodeId[]
      /** The nodes that had the service. */
      planned?: readonly NodeId[]
    }
    swap: {
      directory: string
      nodeId: NodeId
      backup?: BackupSource | undefined
      copy?: string | undefined
      hasBegun?: true
      /** The IDs of the unused directories that existed before. The swap adds one, with the data that it replaces. */
      earlierCopies?: readonly string[]
    }
    place: {
      directory: string
      to: NodeId
      from?: NodeId | undefined
      previous?: NodeId | undefined
      isBucket?: true
      /** The copies that a bucket gives up. As an undo step, it gets them back. */
      copies?: BucketCopies
    }
    /** `wasHealthy` is false if the previous data is lost, because going back would then not help. */
    resume: { service: string; wasHealthy: boolean; isUnchecked?: boolean }
    unswap: {
      directory: string
      nodeId: NodeId
      swapped: string
      earlierCopies?: readonly string[] | undefined
      previous?: string
    }
    discard: { directory: string; nodeId: NodeId; copy: string }
  }
}

export interface BucketCopies {
  layout: BucketLayout
  data: readonly DataPlace[]
}

export interface RecoveredDirectory {
  name: string
  /** Where its backups are, if it has any. */
  settings: BackupSettings | undefined
  /** The planned node of data that the coordinator's backup does not know. It is restored only if a repository is found. */
  newOn?: NodeId | undefined
}

export interface BackupSource {
  /** The directory of which it is a backup. */
  name: string
  id: string
  /** When the backup began, if that was recorded. */
  time?: string
  withoutIsolation?: boolean | undefined
  /** The time up to which its log is replayed. With `isLatest`, staging replaces it with the time that the log reaches then. */
  until?: string | undefined
  isLatest?: boolean
  /** A bucket has no log. With `until`, staging chooses the backups around that time. */
  isBucket?: true
}

import { hash } from 'node:crypto'
import type { Internal } from '../../base/json/field-names.ts'
import { isPreviewName, PREVIEW_NAME_LENGTH_MAX } from './preview-name.ts'
import type * as schemas from './preview-schemas.ts'
import type { Rehearsals } from './rehearsals.ts'
import { repositoryIdOf } from './repository-id.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'

/*
 * A preview is a short-lived deployment of a project, for code that is not trusted with production. See docs/adr/0050-previews.md.
 *
 * A service account with the rights `previews` and `projects: [PROJECT]` can deploy and remove the previews of that project, and nothing else.
 */

export type PreviewSettings = Internal<typeof schemas.PREVIEW_SETTINGS>
export type PreviewStatus = Internal<typeof schemas.PREVIEW>

/** The environment of `p2p.yaml` from which previews are made. */
export const PREVIEW_ENVIRONMENT = 'preview'

const HASH_LENGTH = 8

/** Returns the branch's own name if that is valid. Otherwise a hash keeps branches such as `fix/a` and `fix_a` apart. */
export function previewNameOf(branch: string): string {
  // A branch must not be able to spell out the name that another one gets.
  if (isPreviewName(branch) && !new RegExp(`(^|-)[0-9a-f]{${HASH_LENGTH}}$`).test(branch)) return branch
  const words = branch.toLowerCase().match(/[a-z0-9]+/g) ?? []
  const start = words.join('-').slice(0, PREVIEW_NAME_LENGTH_MAX - HASH_LENGTH - 1)
  return [start.replace(/-$/, ''), hash('sha256', branch).slice(0, HASH_LENGTH)].filter(Boolean).join('-')
}

/** Returns what the names of a project's previews start with. The secrets that they share are stored under it. */
export function previewPrefixOf(project: string): string {
  return `${project}-${PREVIEW_ENVIRONMENT}`
}

/** Returns the name of the project that a preview runs as. */
export function previewProjectOf(project: string, name: string): string {
  return `${previewPrefixOf(project)}-${name}`
}

/** Whether a push to the repository at this URL is known to have created the preview. */
export function isCreatedBy(preview: Pick<PreviewStatus, 'repository'>, url: string): boolean {
  return preview.repository === repositoryIdOf(url)
}

/** Manages previews; leader only. `project` is always the original, such as `shop`. */
export interface Previews {
  readonly rehearsals: Rehearsals
  /** Returns the settings of each project that may have previews. */
  settings(): PreviewSettings[]
  /** Replaces the project's settings. @throws {DeployError} P2P_DEPLOY_REFUSED */
  allow(settings: PreviewSettings, by: string): Promise<void>
  /** Refuses further deploys. Existing previews stay until they are removed or expire. @throws {DeployError} P2P_DEPLOY_REFUSED */
  disallow(project: string): Promise<void>
  /** Includes those in the state `removing`. */
  list(): PreviewStatus[]
  /** Whether the project is a preview that only agents have deployed. */
  isOfAgent(runsAs: string): boolean
  /**
   * Records that the preview `previewNameOf(branch)` follows a branch, and creates it without services if it is new. Call it before each
   * `p2p deploy --preview`. The preview expires like any other, even if its branch still exists.
   * @throws {DeployError} P2P_DEPLOY_REFUSED with the fix, if previews are not allowed, there are too many or the name is taken;
   * P2P_DEPLOY_BUSY while an earlier preview of that name is being removed
   */
  reserve(project: string, branch: string, by: string, repositoryUrl: string): Promise<PreviewStatus>
  /**
   * Begins to delete a preview with everything that it has. Resolves once that is durable: any later leader finishes it.
   * @throws {DeployError} P2P_DEPLOY_UNKNOWN_SERVICE; P2P_DEPLOY_REFUSED if an agent asks for someone else's
   */
  remove(project: string, name: string, by: string, isAgent?: boolean): Promise<PreviewStatus>
  /**
   * Returns a request for a preview with the limits of previews, and any other request unchanged.
   * @throws {DeployError} like {@link reserve}, and if an ordinary project would take a name that belongs to previews
   */
  confine(request: ProjectRequest): ProjectRequest
}

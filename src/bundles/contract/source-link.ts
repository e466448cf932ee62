/** The only file of a bundle that stands for a folder. Only the node of `p2p dev` follows it. */
export const SOURCE_LINK_NAME = 'p2p-source-link.json'

export interface SourceLink {
  /** The real path of the service's source. */
  folder: string
  /** The directories with the commands of its installed packages. */
  path: string[]
  /** What a Python service's requirements refer to outside its folder. */
  siblings?: string[]
  /** Another value gives another bundle, so that the release command runs again, or a service that has failed gets another try. */
  attempt: number
}

/** A project's volume, and the folder of a data directory that holds it. */
export interface Volume {
  name: string
  directory: string
  folder: string
}

/** Garage's ports in its container. `website` serves a public bucket without signatures, to requests with the bucket's name as their host. */
export const CONTAINER_PORTS = { s3: 3900, rpc: 3901, website: 3902, admin: 3903 }

/** The folder of the service's data directory that holds Garage's files, and its path in a container. */
export const STORE_FOLDER = 'garage'
export const CONTAINER_STORE = '/var/lib/garage'

/** Garage's files that the node syncs or deletes, within the data directory. */
export const STORE_FILES = {
  meta: `${STORE_FOLDER}/meta`,
  /** SQLite's write-ahead log. */
  indexLog: `${STORE_FOLDER}/meta/db.sqlite-wal`,
  /** The server's identity. */
  key: `${STORE_FOLDER}/meta/node_key`,
  /** Lists the folders of blocks, each with the contents of its marker. */
  folders: `${STORE_FOLDER}/meta/data_layout`,
  marker: `${STORE_FOLDER}/blocks/garage-marker`,
}

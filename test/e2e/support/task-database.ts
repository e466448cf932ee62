import { once } from 'node:events'
import { connect } from 'node:net'
import { openPostgresStore } from '../../../src/tasks/postgres/index.ts'
import { lonePostgres } from './lone-postgres.ts'
import type { Cleanup } from './node-process.ts'

/** Creates a server without a node. `open` opens a project's tasks in it, as the node of its primary would. */
export async function taskDatabase(t: Cleanup, prefix: string) {
  const postgres = await lonePostgres(t, prefix)
  await postgres.sh("psql -c 'ALTER USER app CREATEDB'")

  const server = {
    service: 'shop-db',
    user: 'app',
    password: '',
    async connect() {
      const socket = connect({ host: '127.0.0.1', port: postgres.port, noDelay: true })
      await once(socket, 'connect')
      return socket
    },
  }
  const open = (project: string) => openPostgresStore(server, project, new AbortController().signal)
  return { ...postgres, open }
}

/* A program reaches a PostgreSQL in a container without the relay. */
import { NO_ENGINE, startEngine, startEngineOn } from '../support/engine.ts'
import { join } from 'node:path'
import { test } from 'node:test'
import { POSTGRES } from '../../faults/support/database-cluster.ts'
import { foldersOf, loadImage } from '../../faults/support/round-trip/deployment.ts'
import { postgresImage } from '../../faults/support/round-trip/postgres.ts'
import { mount } from '../../faults/support/scenario.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeMachines, type TestMachine } from '../support/namespaces.ts'
import { startWithApp, untilConnected } from '../support/sql-clients.ts'

const missing = ['network namespaces', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)
const skip = NO_ENGINE || (missing && `needs ${missing}`)

test('PostgreSQL in a container accepts redirected connections, with and without TLS', { skip }, () =>
  withCleanup(async (t) => {
    const local = await startEngine('docker')
    const [machine] = makeMachines(t, 1) as [TestMachine]
    const engine = await startEngineOn(machine.name, join(mount(t, '-t', 'tmpfs', 'tmpfs'), 'engine'))
    const image = postgresImage(15, POSTGRES)
    await loadImage(local, image, 'postgres:15', {})

    const folders = foldersOf(image)
    const db = {
      database: 'postgres:15',
      container: { mounts: Object.fromEntries(folders.map((path) => [path, path])) },
      grant: ['net', ...folders.map((path) => `read=${path}`)],
    }
    const options = {
      settings: { container_engine: `unix://${engine.socketPath}` },
      env: { DOCKER_HOST: `unix://${local.socketPath}` },
    }
    const { urls, verified } = await startWithApp(t, machine, { db }, options)

    for (const query of ['?sslmode=disable', verified]) await untilConnected(t, machine, `${urls[0]}${query}`)
  }),
)

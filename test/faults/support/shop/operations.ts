import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { VERSION } from '../../../../src/base/version.ts'
import { packReleaseAs } from '../../../e2e/support/release-tarball.ts'
import type { NodeName, Shop } from './shop.ts'

/** Returns the operations that restart only node processes, by name. Packing the release blocks, so call it before the first operation. */
export function nodeOperations(shop: Shop) {
  const release = packReleaseAs(VERSION.replace(/\d+$/, '901'), join(shop.directory, 'next'))
  const reload = async (name: NodeName): Promise<void> => {
    const { config } = shop.nodes[name]
    appendFileSync(config, '# changed\n')
    await shop.run(['service', 'reload', '--config', config])
  }
  return {
    upgrade: () => shop.run(['upgrade', release]),
    'reload the gateway': () => reload('c1'),
    "reload the site's node": () => reload(shop.places.web),
    ...(shop.isDatabaseRemote && { "reload the database's node": () => reload(shop.places.db) }),
  }
}

/** Returns the operations that stop services, by name. */
export function serviceOperations(shop: Shop) {
  const { project, places, run } = shop
  let count = 1
  const update = (service: 'db' | 'web'): Promise<void> =>
    shop.deploy({ versions: { ...project.edition.versions, [service]: ++count } })
  const move = async (service: 'db' | 'web'): Promise<void> => {
    const to = places[service] === 'w1' ? 'w2' : 'w1'
    await run(['move', shop.isCompose ? 'shop' : `shop-${service}`, to, '--yes'])
    places[service] = to
    if (shop.isCompose) places.db = places.web = to
  }
  return {
    'update the site': () => update('web'),
    'update the database': () => update('db'),
    'change the secret and the grant': () =>
      shop.deploy({ key: `secret-key-${++count}`, isGranted: !project.edition.isGranted }),
    'update and roll back': async () => {
      const before = project.edition
      await update('web')
      await run(['rollback', 'shop', '--yes'])
      project.edition = before
    },
    'restart the project': () => run(['restart', 'shop']),
    'back up the database': () => run(['backups', 'run', 'shop-db']),
    // The orders are not among the uploads, so this loses none.
    'back up and restore the uploads': async () => {
      await run(['backups', 'run', 'shop-web'])
      await run(['backups', 'restore', 'shop-web', '--yes'])
    },
    move: async () => {
      await move('web')
      if (!shop.isCompose) await move('db')
    },
  }
}

/* What a cluster stores for `tasks: db` and `rehearse: true`. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { deploy, POSTGRES } from './projects.ts'
import { QUICKLY } from './services.ts'
import type { StoredData } from './stored-cluster.ts'

const SENDER = `import { defineService, method } from 'p2p-core/service'
const send = method({
  description: 'Queues a task and publishes an event',
  public: true,
  async handler(_, { service }) {
    await service.proxy.inbox.later.add({ text: 'task' })
    await service.events.publish('mail.sent', { text: 'event' })
  },
})
export default defineService({ name: 'sender', version: '1.0.0', methods: { send } })`

const INBOX = `import { defineService, method, z } from 'p2p-core/service'
const texts = new Set()
const adding = { description: 'Adds a text', params: z.object({ text: z.string() }), handler: ({ text }) => void texts.add(text) }
const read = method({ description: 'Lists the texts', public: true, handler: () => [...texts].sort().join(' and ') })
const methods = { add: method(adding), hear: method({ ...adding, on: 'mail.sent' }), read }
export default defineService({ name: 'inbox', version: '1.0.0', methods })`

/** A task and an event that wait in the project's database for a stopped service. */
export const tasksInDatabase: StoredData = async (cluster) => {
  const { write, run, until } = cluster
  const services = { db: POSTGRES, sender: { path: 'sender' }, inbox: { path: 'inbox', count: 1 } }

  await write({ 'mail/sender/main.js': SENDER, 'mail/inbox/main.js': INBOX })
  await deploy(cluster, { name: 'mail', tasks: 'db', services })
  await run('stop', 'mail-inbox')
  await run('call', 'mail-sender/send')

  return async () => {
    await until(/mail-inbox\/add/, 'tasks')
    assert.match(await run('export', 'mail'), /^tasks: db$/m)

    await run('start', 'mail-inbox')
    await until(/event and task/, 'call', 'mail-inbox/read')
  }
}

/** A revision that was rehearsed, so that the rehearsal of the next change can start from it. */
export const rehearsedRevision: StoredData = async (cluster) => {
  const { write, run } = cluster
  const app = { path: '.', command: 'node server.js', hosts: ['diary.localhost'] }
  const test = `node -e 'fetch(process.env.SITE_URL).then((page) => page.text()).then((text) => fs.appendFileSync("../editions", text))'`
  const writeEdition = (edition: string) =>
    write({
      'diary/server.js': `require('http').createServer((_, response) => response.end('${edition} ')).listen(process.env.PORT)`,
    })

  await writeEdition('first')
  await deploy(cluster, { name: 'diary', test, rehearse: true, services: { app } })

  return async () => {
    await write({ editions: '' })
    await writeEdition('second')
    await run('deploy', 'diary', ...QUICKLY)

    assert.equal(readFileSync(join(cluster.cwd, 'editions'), 'utf8'), 'first second ')
  }
}

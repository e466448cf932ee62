/* Deploys examples/shop to production and staging. */
import assert from 'node:assert/strict'
import { request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'
import { copyShop } from '../support/shop-example.ts'
import { startVisitedNode } from '../support/visited-node.ts'

/** Submits the web app's form. @returns the status and the page */
function order(port: number, host: string, item: string): Promise<string> {
  return new Promise((done, reject) => {
    const options = { host: '127.0.0.1', port, method: 'POST', path: '/orders', headers: { host }, agent: false }
    request(options, (response) => done(text(response).then((page) => `${response.statusCode} ${page}`)))
      .on('error', reject)
      .end(`item=${item}`)
  })
}

test("the shop's production and staging each keep their own stock, tasks and invoices", {
  skip: isLeftOut('nginx, mosquitto, gunicorn, postgres'),
}, async (t) => {
  const home = makeHome(t)
  const cwd = join(home.directory, 'shop')
  copyShop(cwd)
  const run = p2pRunner({ cwd, env: { XDG_CONFIG_HOME: join(home.directory, 'xdg') } })
  assert.match(await run('test'), /pass 8\n/)

  const { cluster, port } = await startVisitedNode(t)
  await run('login', '--credential-file', cluster.operatorFile)
  await run('deploy', '--healthy-for', '1s')
  await run('deploy', '--healthy-for', '1s', '--environment', 'staging')

  const call = async (...words: string[]) => JSON.parse(await run('call', ...words))
  const place = (project: string, order: string, item: string) =>
    call(`${project}-orders/place`, `order=${order}`, `item=${item}`)
  const listed = (method: string, count: number): Promise<unknown[]> =>
    eventually(
      () => call(method),
      (list) => list.length >= count,
    )

  // Each environment has one chair. The repeated order changes nothing.
  assert.deepEqual(await place('shop-staging', 'T1', 'chair'), { cents: 12_900 })
  assert.deepEqual(await place('shop', 'A1', 'chair'), { cents: 12_900 })
  assert.deepEqual(await place('shop', 'A1', 'chair'), { cents: 12_900 })
  await assert.rejects(place('shop', 'A2', 'chair'), /No chair is available|SOLD_OUT/)
  await place('shop', 'A3', 'lamp')
  await place('shop-staging', 'T2', 'lamp')

  for (const [project, prefix, chair, lamp] of [
    ['shop', 'INV', 'A1', 'A3'],
    ['shop-staging', 'TEST', 'T1', 'T2'],
  ]) {
    assert.deepEqual(await listed(`${project}-stock/shipped`, 2), [
      { order: chair, item: 'chair' },
      { order: lamp, item: 'lamp' },
    ])
    assert.deepEqual(await listed(`${project}-invoices/list`, 2), [
      { number: `${prefix}-${chair}`, cents: 12_900 },
      { number: `${prefix}-${lamp}`, cents: 4900 },
    ])
  }

  // A refund waits for its approval, and then for an hour.
  const { task } = await call('shop-orders/request_refund', 'order=A1')
  const sleeps = (waitsFor: string | undefined): Promise<unknown> =>
    eventually(
      () => call('shop-orders/refund_status', `task=${task}`),
      (status) => status.state === 'sleeping' && status.waitsFor?.[0] === waitsFor,
    )
  await sleeps('approval')
  await call('shop-orders/approve_refund', `task=${task}`)
  await sleeps(undefined)

  // The second lamp of each environment goes to a visitor.
  for (const host of ['shop.example', 'staging.shop.example']) {
    assert.match(await order(port, host, 'lamp'), /^200 .*49\.00 EUR, and it arrives on \d{4}-\d\d-\d\d/)
    assert.match(await order(port, host, 'lamp'), /^409 .*sold out/)
  }

  const types = await run('types', 'stock', '--environment', 'staging', '--running')
  assert.match(types, /readonly stock: OnNodes<ShopStagingStock>[^]*reserve\(/)
})

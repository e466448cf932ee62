// An ordinary web app. It knows nothing of P2P Core but an address, and could be written in any language.
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'

const FORM = `<form method="post" action="/orders">
  <label>Item <input name="item" value="lamp"></label> <button>Order</button>
</form>`

async function placeOrder(request) {
  const item = new URLSearchParams(await text(request)).get('item')

  const response = await fetch(`${process.env.ORDERS_URL}/place`, {
    method: 'POST',
    // This header makes the call a part of the request's trace.
    headers: { traceparent: request.headers.traceparent ?? '' },
    body: JSON.stringify({ order: randomUUID(), item }),
  })
  const result = await response.json()

  if (response.ok) return [200, `Thank you. That is ${(result.cents / 100).toFixed(2)} EUR.`]
  if (result.details?.cause?.reason === 'SOLD_OUT') return [409, 'That item is sold out.']
  return [500, `The order has failed. Its trace is ${result.trace_id}.`]
}

async function respond(request) {
  const route = `${request.method} ${request.url}`
  if (route === 'GET /') return [200, FORM]
  if (route === 'POST /orders') return placeOrder(request)
  return [404, 'There is no such page.']
}

createServer(async (request, response) => {
  const [status, content] = await respond(request).catch((error) => {
    console.error(error)
    return [500, 'The shop is not available.']
  })

  response.writeHead(status, { 'content-type': 'text/html; charset=utf-8' })
  response.end(`<!doctype html><title>Shop</title><h1>Shop</h1>${content}`)
}).listen(process.env.PORT)

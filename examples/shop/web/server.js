// An ordinary web app. It knows nothing of P2P Core but two addresses, and could be written in any language.
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'

const FORM = `<form method="post" action="/orders">
  <label>Item <input name="item" value="lamp"></label> <button>Order</button>
</form>`

async function call(url, params, request) {
  const response = await fetch(url, {
    method: 'POST',
    // This header makes the call a part of the request's trace.
    headers: { traceparent: request.headers.traceparent ?? '' },
    body: JSON.stringify(params),
  })

  const body = await response.json()
  if (!response.ok) throw new Error(body.detail, { cause: body })
  return body
}

async function placeOrder(request) {
  const item = new URLSearchParams(await text(request)).get('item')

  try {
    const { arrives } = await call(`${process.env.DELIVERY_URL}/estimate`, { item }, request)
    const { cents } = await call(`${process.env.ORDERS_URL}/place`, { order: randomUUID(), item }, request)
    return [200, `Thank you. That is ${(cents / 100).toFixed(2)} EUR, and it arrives on ${arrives}.`]
  } catch (error) {
    if (error.cause?.details?.cause?.reason === 'SOLD_OUT') return [409, 'That item is sold out.']
    throw error
  }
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
    return [500, 'The order has failed.']
  })

  response.writeHead(status, { 'content-type': 'text/html; charset=utf-8' })
  response.end(`<!doctype html><title>Shop</title><h1>Shop</h1>${content}`)
}).listen(process.env.PORT)

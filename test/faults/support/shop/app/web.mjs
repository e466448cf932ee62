import { readdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { begin } from './journal.mjs'
import { query } from './query.mjs'

const { DATA, PORT } = process.env
const sockets = new Set()

const server = createServer(async ({ url }, response) => {
  if (url === '/') return response.end()
  if (url === '/uploads') return response.end(String(readdirSync(DATA).filter((name) => name !== 'latest').length))
  if (url === '/download') {
    const timer = setInterval(() => response.write(Buffer.alloc(4096)), 100)
    return response.on('close', () => clearInterval(timer))
  }
  writeFileSync(`${DATA}/latest`, url)
  response.end(await query(url.slice(1)))
})
server.on('upgrade', (_request, socket) => {
  sockets.add(socket.on('error', () => {}).on('end', () => socket.end()))
  socket.resume().write('HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\r\n')
})
begin('web', () => {
  server.close(() => process.exit())
  for (const socket of sockets) socket.destroy()
})
server.listen(PORT)

import { appendFileSync, readFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { begin } from './journal.mjs'

const { DATA, SQL_PORT } = process.env
const file = `${DATA}/rows`
const sessions = new Set()

const server = createServer((socket) => {
  socket.on('error', () => {}).setEncoding('utf8')
  socket.once('data', (row) => {
    if (row === 'session') return sessions.add(socket)
    if (row === 'list') return socket.end(readFileSync(file))
    appendFileSync(file, `${row}\n`)
    socket.end('stored')
  })
})
begin('db', () => {
  server.close(() => process.exit())
  for (const socket of sessions) socket.destroy()
})
appendFileSync(file, '')
server.listen(SQL_PORT)

import { connect } from 'node:net'
import { text } from 'node:stream/consumers'

export function send(row) {
  const socket = connect(process.env.DB_PORT, process.env.DB_HOST)
  socket.write(row)
  return socket
}

/** Never rejects; the reply to a failed query is its error code. */
export function query(row) {
  return text(send(row)).catch(({ code }) => code)
}

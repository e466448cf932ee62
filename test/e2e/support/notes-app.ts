/* A small app with accounts, in variants that keep or lose their data, and tests for it that use other people's clients. */

export const STORES = ['volume', 'memory', 'beside the code', 'memory for sessions'] as const
export const FAULTS = ['none', 'blank page', 'sign-in', 'post'] as const

export interface Variant {
  store: (typeof STORES)[number]
  fault: (typeof FAULTS)[number]
}

/** It refuses what a framework would refuse behind a badly configured proxy: plain HTTP, and a foreign origin. */
export function notesApp({ store, fault }: Variant): string {
  const file =
    { memory: "':memory:'", 'beside the code': "'notes.db'" }[store as string] ?? "process.env.DATA + '/notes.db'"
  return `const db = new (require('node:sqlite').DatabaseSync)(${file})
db.exec('CREATE TABLE IF NOT EXISTS notes (text); CREATE ${store === 'memory for sessions' ? 'TEMP' : ''} TABLE IF NOT EXISTS sessions (id)')
const FAULT = '${fault}'
const SCRIPT = FAULT === 'blank page' ? 'render()' : 'document.body.innerHTML = "<form method=post action=/sign-in><input name=user><button>Sign in</button></form>"'

async function textOf(request) {
  const body = new Response(request, { headers: { 'content-type': request.headers['content-type'] } })
  if (request.headers['content-type'].includes('json')) return (await body.json()).text
  const text = (await body.formData()).get('text')
  return typeof text === 'string' ? text : text.text()
}

const server = require('http').createServer(async (request, response) => {
  const send = (status, body, headers) => response.writeHead(status, { 'content-type': 'text/html', ...headers }).end(body)
  const { origin = process.env.ORIGIN, cookie = '' } = request.headers
  if (request.headers['x-forwarded-proto'] !== 'https' || origin !== process.env.ORIGIN) return send(403, 'wrong origin')
  if (request.url === '/') return send(200, '<body><script>' + SCRIPT + '</script>')
  if (request.url === '/crash') return send(200, '').once('close', () => process.exit(1))
  if (request.url === '/mail-key') return send(200, process.env.MAIL_KEY ?? 'none')

  if (request.url === '/sign-in') {
    const id = crypto.randomUUID()
    if (FAULT !== 'sign-in') db.prepare('INSERT INTO sessions VALUES (?)').run(id)
    return send(303, '', { location: '/notes', 'set-cookie': 'id=' + id + '; Secure; HttpOnly' })
  }
  if (!db.prepare('SELECT 1 FROM sessions WHERE id = ?').get(cookie.slice(3))) return send(401, 'Sign in first')

  if (request.method === 'POST') {
    if (FAULT === 'post') return console.error('Error: no column named title'), send(500, 'Sorry')
    db.prepare('INSERT INTO notes VALUES (?)').run(await textOf(request))
    return send(303, '', { location: '/notes' })
  }
  const notes = db.prepare('SELECT text FROM notes').all().map(({ text }) => '<li>' + text.replaceAll('&', '&amp;'))
  send(200, '<meta charset=utf-8>' + Math.random() + '<form method=post><input name=text><button>Add</button></form>' + notes.join(''))
})
server.on('upgrade', (request, socket) => {
  const accept = require('crypto').hash('sha1', request.headers['sec-websocket-key'] + '258EAFA5-E914-47DA-95CA-C5AB0DC85B11', 'base64')
  socket.on('error', () => {}).write('HTTP/1.1 101 OK\\r\\nupgrade: websocket\\r\\nconnection: upgrade\\r\\nsec-websocket-accept: ' + accept + '\\r\\n\\r\\n')
  socket.once('data', () => socket.write(Buffer.from([0x81, 2, 104, 105])))
})
server.listen(process.env.PORT)`
}

const CURL = 'curl -fsSL -b jar -c jar'

/** Each signs in, adds a note and reads it back. */
export const CLIENTS = {
  'curl with a form': `${CURL} -d user=ada $SITE_URL/sign-in && ${CURL} --data-urlencode 'text=Äpfel & Birnen' $SITE_URL/notes | grep Birnen`,
  'curl with a file': `echo 'Buy saffron' >note.txt && ${CURL} -d user=ada $SITE_URL/sign-in && ${CURL} -F text=@note.txt $SITE_URL/notes | grep saffron`,
  'Python with JSON': `python3 -c "
import os, urllib.request as u
site, browser = os.environ['SITE_URL'], u.build_opener(u.HTTPCookieProcessor())
browser.open(site + '/sign-in', b'user=ada')
page = browser.open(u.Request(site + '/notes', b'{\\"text\\": \\"Buy saffron\\"}', {'content-type': 'application/json'}))
assert b'saffron' in page.read()"`,
}

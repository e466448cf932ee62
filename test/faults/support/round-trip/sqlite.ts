import { type Access, type Database, DJANGO, ENTRYPOINT, INIT_SCRIPTS, PYTHON } from './database.ts'

/** An application that runs the Python code of each request, in the test's own network. It keeps its connection, and so its log, open. */
const APP = `import contextlib, http.server, io, os, sqlite3, sys
os.makedirs(os.path.dirname(sys.argv[1]), exist_ok=True)
db = sqlite3.connect(sys.argv[1], timeout=60)
class Handler(http.server.BaseHTTPRequestHandler):
  def do_POST(self):
    with contextlib.redirect_stdout(io.StringIO()) as output:
      exec(self.rfile.read(int(self.headers['content-length'])), {'db': db, 'path': sys.argv[1]})
    self.send_response_only(200)
    self.end_headers()
    self.wfile.write(output.getvalue().encode())
http.server.HTTPServer(('', int(sys.argv[2])), Handler).serve_forever()`

const SCHEMA = `PRAGMA user_version = 7; PRAGMA application_id = 42;
CREATE TABLE list_a (n integer PRIMARY KEY); CREATE TABLE list_b (n, padding);
CREATE VIRTUAL TABLE search USING fts5(name); INSERT INTO search SELECT name FROM pragma_function_list;
CREATE TABLE kinds (id PRIMARY KEY, value) WITHOUT ROWID; INSERT INTO kinds VALUES (x'00ff', 0.1), (1, '😀');`

const DESCRIBE = `
for name in 'user_version application_id journal_mode page_size integrity_check'.split(): print('setting', name, *db.execute('PRAGMA ' + name))
for kind, name, sql in db.execute('SELECT type, name, sql FROM sqlite_master').fetchall():
  print('schema', repr(sql))
  if kind == 'table' and not name.startswith('list_'): print('table', name, *db.execute(f'SELECT * FROM {name}'))`

async function python({ port }: Access, code: string): Promise<string> {
  return (await fetch(`http://127.0.0.1:${port}`, { method: 'POST', body: code })).text()
}

export const sqlite: Database = {
  image: {
    name: 'notes:1',
    folders: {},
    env: { PATH: '/bin' },
    port: 8000,
    volumes: ['/data'],
    dataPath: '/data',
    entrypoint: `${ENTRYPOINT}
if [ "$(id -u)" = 0 ]; then own /data; exec $as_owner "$0" "$@"; fi
exec ${PYTHON} "\${INIT_SCRIPTS:-${INIT_SCRIPTS}}/app.py" "$@"`,
    command: [],
    stopSignal: 'SIGINT',
  },
  forms: ['program', 'container'],
  vary(form, pick) {
    const isLive = pick(true, false)
    const file = pick('db.sqlite3', 'state/my notes', "it's #1?.db")
    const pragmas = `PRAGMA page_size = ${pick(4096, 512, 65536)}; PRAGMA journal_mode = ${pick('wal', 'delete', 'wal')};`
    return {
      flags: [isLive ? '--live' : '--no-live', '--verify', 'start'],
      method: /as files/,
      hasPassword: false,
      isTransactional: true,
      setup: () => ({
        env: {},
        files: { 'app.py': APP },
        command: form === 'program' ? [`{data}/${file}`, '{port}'] : [`/data/${file}`, '8000'],
      }),
      ping: (access) => python(access, ''),
      fill: (access) =>
        python(
          access,
          `db.executescript("""${pragmas}${SCHEMA}""")\nsettings = {'ENGINE': 'django.db.backends.sqlite3', 'NAME': path}${DJANGO}`,
        ),
      write: (access) =>
        python(
          access,
          "db.executescript('BEGIN; INSERT INTO list_a VALUES (NULL); INSERT INTO list_b VALUES (last_insert_rowid(), randomblob(9000)); COMMIT')",
        ),
      lists: (access) =>
        python(access, "for each in 'ab': print(*db.execute('SELECT count(*), max(n) FROM list_' + each))"),
      describe: async (access) => (await python(access, DESCRIBE)).split('\n'),
    }
  },
}

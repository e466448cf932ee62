import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { type TestContext, test } from 'node:test'
import type { CopyRequest } from '../../../../src/runtime/writes/tool/copy-data.ts'
import { examine } from '../../../../src/runtime/writes/tool/examine.ts'
import { Layer } from '../../../../src/runtime/writes/tool/layers.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const PNG = '\x89PNG\r\n'
const SQLITE = 'SQLite format 3\0'
const PAGE_HEADER = '\0'.repeat(16)

type Tree = Record<string, string>

function writeTree(root: string, tree: Tree): void {
  for (const [path, content] of Object.entries(tree)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), content, 'latin1')
  }
}

/** Reads the regular files, and follows no link. */
function readTree(root: string, folder = ''): Tree {
  const tree: Tree = {}
  for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) Object.assign(tree, readTree(root, path))
    if (entry.isFile()) tree[path] = readFileSync(join(root, path), 'latin1')
  }
  return tree
}

function layersWith(t: TestContext, written: Tree, shipped: Tree = {}) {
  const root = temporaryDirectory(t)
  const [upper = '', lower = '', directory = ''] = ['upper', 'lower', 'copy'].map((name) =>
    mkdtempSync(join(root, name)),
  )
  writeTree(upper, written)
  writeTree(lower, { 'app/main.py': '', ...shipped })

  const request = { upper, lowers: [lower], entriesMax: 1_000 }
  const others = { directory: mkdtempSync(join(root, 'others')) }
  const limits = { directory, bytesMax: 1e9, entriesMax: 1_000, durationMsMax: Infinity }
  const copy = (more: Partial<CopyRequest> = {}) => examine({ ...request, copy: { ...limits, ...more } })
  const allCopies = (): Tree => ({ ...readTree(directory), ...readTree(others.directory) })
  return {
    root,
    upper,
    lower,
    directory,
    others,
    copy,
    allCopies,
    request,
    limits,
    items: () => examine(request).items,
  }
}

/** The connection stays open, so the row is only in the journal if that is a WAL, as after a crash. */
function insertRow(t: TestContext, path: string, journal: string): DatabaseSync {
  mkdirSync(dirname(path), { recursive: true })
  const database = new DatabaseSync(path)
  t.after(() => void (database.isOpen && database.close()))
  database.exec(`pragma synchronous = off; pragma journal_mode = ${journal}`)
  database.exec('create table if not exists notes (text); insert into notes values (1)')
  return database
}

function countRows(path: string): unknown {
  const database = new DatabaseSync(path)
  const rows = database.prepare('select * from notes').all()
  database.close()
  return rows.length
}

test('every database and upload is copied byte for byte or named, and nothing else is read', (t) => {
  const file = fc.record({
    kind: fc.constantFrom('wal', 'delete', 'upload', 'picture', 'cache', 'link'),
    folder: fc.constantFrom('app', 'app/data', 'app/data/ü x', 'app/src', 'srv', 'app/uploads'),
    suffix: fc.constantFrom('', '.db', '.html', '.js', ' (1).txt', '\n'),
    content: fc.string(),
  })
  const bytes = fc.oneof(fc.constant(1e9), fc.nat(60_000))

  const property = fc.property(fc.array(file, { maxLength: 4 }), bytes, (files, bytesMax) => {
    const { root, upper, directory, copy } = layersWith(t, {}, { 'app/src/views.py': '' })
    writeTree(root, { 'outside/uploads/foreign': `${SQLITE}foreign` })

    for (const [index, { kind, folder, suffix, content }] of files.entries()) {
      const name = index + suffix
      const place = join(upper, folder)
      mkdirSync(place, { recursive: true })
      if (kind === 'link') symlinkSync(join(root, suffix ? 'outside' : 'outside/uploads/foreign'), join(place, name))
      else if (kind === 'upload') writeTree(place, { [`uploads/${name}`]: content })
      else if (kind === 'picture') writeTree(place, { [name]: PNG + content })
      else if (kind === 'cache') writeTree(place, { [`.cache/${name}`]: SQLITE })
      else insertRow(t, join(place, name), kind)
    }

    const findings = copy({ bytesMax })
    const copied = readTree(directory)
    const valuable = Object.entries(readTree(upper)).filter(([path]) => !/\.cache\/|-shm$/.test(path))
    for (const [path, content] of valuable) {
      const isNamed = findings.omissions.includes(`/${path} (not enough space)`)
      assert.equal(copied[path], isNamed ? undefined : content, path)
    }

    assert.equal(findings.items.length > 0, valuable.length > 0)
    assert.doesNotMatch(JSON.stringify([findings, copied]), /foreign/)
    if (bytesMax === 1e9) assert.deepEqual(findings.omissions, [])
  })
  fc.assert(property, { numRuns: 60 })
})

test('a database is known by its content', (t) => {
  const formats: Record<string, Tree> = {
    H2: { x: 'H:2,block:3,blockSize:1000' },
    bbolt: { x: `${PAGE_HEADER}\xed\xda\x0c\xed` },
    LMDB: { x: `${PAGE_HEADER}\xde\xc0\xef\xbe` },
    DuckDB: { x: 'checksumDUCK\x40\0\0\0\0\0\0\0' },
    Redis: { x: 'REDIS0011' },
    HSQLDB: { 'x.properties': '#HSQL Database Engine 2.7', 'x.script': 'a', 'x.log': 'b' },
    'LevelDB or RocksDB': { 'x/CURRENT': 'MANIFEST-000002\n', 'x/000003.log': 'a' },
    Lucene: { 'x/segments_2': '?\xd7l\x17', 'x/_0.cfs': 'a' },
    'MySQL or MariaDB': { 'x/ibdata1': 'a', 'x/shop/orders.ibd': 'b' },
    Badger: { 'x/MANIFEST': 'Bdgr', 'x/1.vlog': 'a' },
    Derby: { 'x/seg0/c10.dat': 'a', 'x/log/log1.dat': 'b' },
  }
  for (const [kind, tree] of Object.entries(formats)) {
    const { copy, directory } = layersWith(t, tree)
    assert.deepEqual(
      copy().items.map((item) => item.kind),
      [kind],
    )
    assert.deepEqual(readTree(directory), tree)
  }
})

test('caches, logs, bytecode, temporary and collected static files are not data', (t) => {
  const pictures = [
    '.next/cache/images/a',
    'staticfiles/admin/img/a.png',
    'static/media/a.png',
    'static/lib/upload/a.png',
  ]
  const texts = [
    'staticfiles/admin/a.css',
    'static/js/a.js',
    'storage/logs/a',
    'storage/framework/views/a.php',
    'not.db',
  ]
  const { upper, items } = layersWith(t, {
    'tmp/a': PNG,
    'tmp/puppeteer_dev_chrome_profile-a/Default/Cookies': SQLITE,
    'app/uploads/__pycache__/a.pyc': '',
    'app/media/.keep': '',
  })
  for (const path of pictures) writeTree(upper, { [`app/${path}`]: PNG })
  for (const path of texts) writeTree(upper, { [`app/${path}`]: 'text' })
  assert.deepEqual(items(), [])

  writeTree(upper, { 'app/static/uploads/a.html': '<script>' })
  assert.deepEqual(items(), [{ kind: 'uploads', path: '/app/static/uploads', folder: '/app/static/uploads' }])
})

test('only a folder without code can become a volume', (t) => {
  const written = { 'app/a': SQLITE, 'app/db/b': SQLITE, 'app/var/c': SQLITE, 'app/photos/2027/d': PNG }
  const { items } = layersWith(t, written, { 'app/db/fixtures.json': '', 'app/var/.gitkeep': '' })
  assert.deepEqual(Object.fromEntries(items().map(({ path, folder }) => [path, folder])), {
    '/app/a': undefined,
    '/app/db/b': undefined,
    '/app/var/c': '/app/var',
    '/app/photos': '/app/photos',
  })
})

test('a shipped database counts once it has changed, even if only in its journal', (t) => {
  const { upper, lower, directory, items, copy } = layersWith(t, {})
  insertRow(t, join(lower, 'db'), 'wal').close()
  execFileSync('cp', ['-p', join(lower, 'db'), upper])
  assert.deepEqual(items(), [])

  insertRow(t, join(upper, 'db'), 'wal')
  copy()
  assert.equal(countRows(join(directory, 'db')), 2)
})

test('a crowded folder and a huge file are named, and do not cost the database', (t) => {
  const crowd = Object.fromEntries(Array.from({ length: 400 }, (_, index) => [`app/uploads/${index}`, '']))
  const { upper, directory, copy } = layersWith(t, { ...crowd, 'app/huge': SQLITE, 'app/z/z/db': SQLITE })
  truncateSync(join(upper, 'app/huge'), 50e9)
  execFileSync('mkfifo', [join(upper, 'app/pipe')])

  assert.deepEqual(copy({ entriesMax: 300 }).omissions, [
    '/app/huge (not enough space)',
    '/app/uploads (too many files)',
  ])
  assert.equal(readTree(directory)['app/z/z/db'], SQLITE)
})

test('hard links need no space, and a name need not be UTF-8', (t) => {
  const { upper, directory, copy } = layersWith(t, { 'uploads/a': 'a' })
  writeFileSync(Buffer.from(`${upper}/uploads/\xff`, 'latin1'), 'b')

  assert.deepEqual(copy({ bytesMax: 0, mayLink: true }).omissions, [])
  assert.deepEqual(readdirSync(join(directory, 'uploads'), 'latin1').sort(), ['a', '\xff'])
})

test('a folder that a link has replaced is not read', (t) => {
  const { upper, lower } = layersWith(t, {}, { 'app/db': SQLITE })
  symlinkSync(lower, join(upper, 'folder'))

  assert.deepEqual(new Layer(upper).list('folder/app', 10), [])
  assert.equal(new Layer(upper).head('folder/app/db'), '')
})

test('records in plain files are data, but other JSON and text is not', (t) => {
  const records = { 'app/db.json': '{"posts":[]}', 'app/data/expenses.json': '[]', 'app/data/pages/home.md': '# Home' }
  const others = { 'app/openapi.json': '{}', 'app/dist/data/page.json': '{}', 'app/dist/app.js': '', 'app/a.txt': '' }
  const { copy, directory } = layersWith(t, { ...records, ...others })

  assert.deepEqual(copy().items, [
    { kind: 'JSON', path: '/app/db.json' },
    { kind: 'files', path: '/app/data', folder: '/app/data' },
  ])
  assert.deepEqual(readTree(directory), records)
})

test('a database or uploads among temporary files are data, however many others there are', (t) => {
  const crowd = Array.from({ length: 400 }, (_, index) => [`tmp/jobs/${index}/a`, ''])
  const { copy } = layersWith(t, {
    ...Object.fromEntries(crowd),
    'app/a/b/c/d/notes': SQLITE,
    'tmp/notes.db': SQLITE,
    'var/tmp/uploads/a': '',
  })

  const { items, omissions } = copy()
  assert.deepEqual(Object.fromEntries(items.map(({ path, folder }) => [path, folder])), {
    '/app/a/b/c/d/notes': '/app/a/b/c/d',
    '/tmp/notes.db': undefined,
    '/var/tmp/uploads': '/var/tmp/uploads',
  })
  assert.deepEqual(omissions, [])
})

test("a program's temporary files have the paths that it sees, and no volume is offered for them", (t) => {
  const { root, upper, lower } = layersWith(t, {})
  const temporary = join(root, 'temporary')
  writeTree(temporary, { 'var/tmp/shop/notes.db': SQLITE })
  symlinkSync(join(temporary, 'var/tmp'), join(temporary, 'tmp'))

  const { items } = examine({ upper, lowers: [lower], temporary, base: 'app', entriesMax: 1_000 })
  assert.deepEqual(items, [{ kind: 'SQLite', path: '/var/tmp/shop/notes.db' }])
})

test('a JSON file with the name of a list of records is data, unless tools use that name or folder', (t) => {
  const paths = ['orders.json', 'settings.json', 'config.json', 'public/posts.json', '.next/images.json']
  const { items } = layersWith(t, Object.fromEntries(paths.map((path) => [`app/${path}`, '[1]'])))
  assert.deepEqual(items(), [{ kind: 'JSON', path: '/app/orders.json' }])
})

test('no name makes a file below a data folder disposable, or a database in a folder of the app', (t) => {
  const appFolder = fc.constantFrom('logs', 'log', 'sessions', 'cache', 'tmp', 'a')
  const anyFolder = fc.oneof(appFolder, fc.constantFrom('node_modules', '.cache', '.git'))
  const name = fc.constantFrom('42.json', 'orders.log', 'a.lock', 'a.tmp', 'a.pid', 'a.sqlite', 'a')
  const dataFolder = fc.constantFrom('data', 'db', 'uploads', 'media', 'storage/app')
  const amongData = fc.tuple(dataFolder, fc.array(anyFolder, { maxLength: 2 }), fc.constantFrom('', '{}', 'text'))
  const database = fc.tuple(appFolder, fc.array(appFolder, { maxLength: 2 }), fc.constant(SQLITE))

  const property = fc.property(fc.oneof(amongData, database), name, ([outer, inner, content], file) => {
    const tree = { [join('app', outer, ...inner, `x${file}`)]: content }
    const { copy, others, allCopies } = layersWith(t, tree, { 'app/data/models.py': '' })
    copy({ others })
    assert.deepEqual(allCopies(), tree)
  })
  fc.assert(property, { numRuns: 80 })
})

test('a database among logs is data, but one in a cache is only set aside', (t) => {
  const databases = { 'app/logs/audit.sqlite': SQLITE, 'app/cache/pages': SQLITE, 'app/cache/pages-wal': 'a' }
  const { copy, others, allCopies } = layersWith(t, { ...databases, 'app/cache/page.html': 'a', 'app/orders.log': 'a' })

  assert.deepEqual(
    copy({ others }).items.map(({ path }) => path),
    ['/app/logs/audit.sqlite'],
  )
  assert.deepEqual(allCopies(), databases)
})

test("the usual files of a server's image are not data", (t) => {
  const { items } = layersWith(t, {
    'etc/nginx/conf.d/default.conf': 'server {}',
    'var/cache/nginx/proxy_temp/1/a': PNG,
    'var/log/nginx/access.json': '{}',
    'run/postgresql/.s.PGSQL.5432.lock': '1',
    'var/lib/dnf/history.sqlite': SQLITE,
    'opt/keycloak/data/cache/a.txt': 'a',
    // An engine leaves an empty file where it has mounted one.
    'data/settings.yaml': '',
    'media/key.pem': '',
  })
  assert.deepEqual(items(), [])
})

test('a snapshot of Redis is data only if it has a key', (t) => {
  // Redis 8.8.0 wrote these files: first without any key, and then after "set a 1".
  const empty =
    'UkVESVMwMDE0+glyZWRpcy12ZXIFOC44LjD6CnJlZGlzLWJpdHPAQPoFY3RpbWXCnQZCa/oIdXNlZC1tZW3CaM8LAPoIYW9mLWJhc2XAAP/F46K8n55gkQ=='
  const withKey =
    'UkVESVMwMDE0+glyZWRpcy12ZXIFOC44LjD6CnJlZGlzLWJpdHPAQPoFY3RpbWXCngZCa/oIdXNlZC1tZW3CCNALAPoIYW9mLWJhc2XAAP4A+wEAAAFhwAH/ppnHPnrVL80='

  assert.deepEqual(layersWith(t, { 'dump.rdb': atob(empty) }).items(), [])
  assert.equal(layersWith(t, { 'dump.rdb': atob(withKey) }).items()[0]?.kind, 'Redis')
})

test('a mounted file is set aside if it has changed, and no volume is offered for it', (t) => {
  const { root, request, limits, others, allCopies } = layersWith(t, { 'srv/store': '', 'srv/store-wal': 'journal' })
  writeTree(root, { 'copies/0': 'deployed', 'copies/1': 'changed', 'copies/2': SQLITE })
  const mounted = ['/etc/nginx.conf', '/tmp/app.log', '/srv/store'].map((target, index) => ({
    target,
    copy: join(root, `copies/${index}`),
    digest: hash('sha256', 'deployed'),
  }))

  assert.deepEqual(examine({ ...request, mounted, copy: { ...limits, others } }).items, [
    { kind: 'SQLite', path: '/srv/store' },
  ])
  assert.deepEqual(allCopies(), { 'tmp/app.log': 'changed', 'srv/store': SQLITE, 'srv/store-wal': 'journal' })
})

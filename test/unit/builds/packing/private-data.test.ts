import assert from 'node:assert/strict'
import { join, posix } from 'node:path'
import { test, type TestContext } from 'node:test'
import { packFolder } from '../../../../dashboard/src/live/pack-folder.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

type Files = Record<string, string>

async function pack(t: TestContext, files: Files, name = 'shop'): Promise<{ paths: string[]; notes: string }> {
  const top = temporaryDirectory(t, 'p2p-private-data-')
  await writeFolder(join(top, name), files)

  const { manifest, notes = [] } = await packBundle(join(top, name), join(top, 'bundle'), { hosts: ['shop.example'] })
  return { paths: manifest.files.map(({ path }) => path), notes: notes.join('\n') }
}

/** Returns the value of "files" that the warning suggests, filled in for one path. */
function suggestedFiles(notes: string, path: string): string[] {
  return JSON.parse(/"files": (\[.*?\])/.exec(notes)?.[1]?.replace('PATH', path) ?? 'null') as string[]
}

const DUMPS = ['sql', 'sql.gz', 'SQL', 'dump', 'sqlite3', 'db', 'db-wal', 'log', 'log.1', 'bak']
const DATA = [
  'csv',
  'csv.gz',
  'tsv',
  'json',
  'ndjson',
  'xlsx',
  'zip',
  'tar.gz',
  'txt',
  'xml',
  'yaml',
  'docx',
  'unheard-of',
]
const SOURCES = ['py', 'tfvars', 'ini', 'sh', 'js.map']
const PROGRAMS = ['php', 'aspx']

/** The ways in which a page links to a URL. */
const LINKS: ((url: string) => string)[] = [
  (url) => `<p>Here's the file: <a download="new.csv" href="${url}">it's new</a></p>`,
  (url) => `<a href=${url}>Download</a>`,
]
const markdownLink = (url: string): string => `Here's [the file](${url} "It's new")`

/** The ways in which a page asks for a URL. */
const USES: ((url: string) => string)[] = [
  ...LINKS,
  markdownLink,
  (url) => `<div @load="() => 1" data-url="${url}"></div>`,
  (url) => `<div data-source='${url}?v=2'></div>`,
  (url) => `<script>fetch(\`${url}\`)</script>`,
  (url) => `<script>const settings = ${JSON.stringify({ url }).replaceAll('/', '\\/')}</script>`,
]

/** The ways in which a folder mentions a file without publishing it. */
const MENTIONS: ((path: string, id: number) => Files)[] = [
  () => ({}),
  (path, id) => ({ [`old-${id}.html`]: `<!-- <a href="/${path}">Download</a> -->` }),
  (path, id) => ({ [`help-${id}.html`]: `<p>Restore ${path} first.</p>` }),
  (path, id) => ({ [`help-${id}.html`]: `<code>psql &lt; "${path}"</code>` }),
  (path, id) => ({ [`other-${id}.html`]: `<a href="https://other.example/${path}" download="${path}">` }),
  (path, id) => ({ [`save-${id}.js`]: `link.download = "${path}"; saveAs(blob, '${path}')` }),
  (path, id) => ({ [`notes-${id}.md`]: `Write \`[file](${path})\`` }),
  (path, id) => ({ [`notes-${id}.md`]: `Load "${path}"` }),
  (path, id) => ({ [`import-${id}.js`]: `const fs = require('fs')\nfs.readFileSync('${path}')` }),
  (path, id) => ({ [`app-${id}.js`]: `// fetch('${path}')\nlink.download = name + '.csv'` }),
]

const DATA_FILE = fc.record({
  folder: fc.constantFrom('', 'data/', 'assets/files/', 'my files/'),
  stem: fc.constantFrom('customers', 'größen', 'export (1)'),
  extension: fc.constantFrom(...DUMPS, ...DATA, ...SOURCES, ...PROGRAMS),
  role: fc.constantFrom('private', 'private', 'linked', 'listed'),
  page: fc.constantFrom('', 'blog/', 'blog/2026/'),
  form: fc.constantFrom('relative', 'absolute', 'full'),
  use: fc.constantFrom(...USES),
  mention: fc.constantFrom(...MENTIONS),
})

function isPublishedBy(use: (url: string) => string, extension: string): boolean {
  if (DUMPS.includes(extension)) return LINKS.includes(use)
  if (SOURCES.includes(extension)) return use !== markdownLink
  return !PROGRAMS.includes(extension)
}

test('a generated site publishes exactly the files that it links to or lists', async (t) => {
  const sites = fc.record({
    root: fc.constantFrom('', 'public/'),
    data: fc.array(DATA_FILE, { maxLength: 12, size: 'max' }),
  })

  const property = fc.asyncProperty(sites, async ({ root, data }) => {
    const files: Files = { [`${root}index.html`]: '<h1>Shop</h1>' }
    const listed = [root || '.']
    const hidden: string[] = []

    for (const [id, { folder, stem, extension, role, page, form, use, mention }] of data.entries()) {
      const path = `${folder}${stem}-${id}.${extension}`
      const address = {
        relative: posix.relative(page, path),
        absolute: `/${path}`,
        full: `https://shop.example/${path}`,
      }
      const url = encodeURI(address[form]).replaceAll('(', '%28').replaceAll(')', '%29')

      files[root + path] = role
      if (role === 'linked') files[`${root}${page}page-${id}.${use === markdownLink ? 'md' : 'html'}`] = use(url)
      if (role === 'listed') listed.push(root + path)
      if (role === 'linked' && !isPublishedBy(use, extension)) hidden.push(root + path)
      if (role !== 'private') continue

      hidden.push(root + path)
      for (const [name, text] of Object.entries(mention(path, id))) files[root + name] = text
    }
    files['manifest.json'] = JSON.stringify({ web: { files: root || '.' }, files: listed })

    const { paths, notes } = await pack(t, files)
    const expected = Object.keys(files).filter((path) => !hidden.includes(path))
    assert.deepEqual(paths, expected.sort())
    for (const path of hidden) assert.ok(notes.includes(path), `the warning names ${path}`)
  })
  await fc.assert(property, { numRuns: 40 })
})

test('the line that the warning suggests publishes that file, and nothing else', async (t) => {
  for (const root of ['', 'public/']) {
    const web = { files: root || '.' }
    const site = { [`${root}index.html`]: '', [`${root}backup.sql`]: '', [`${root}customers.csv`]: '', 'notes.txt': '' }
    const before = await pack(t, { ...site, 'manifest.json': JSON.stringify({ web }) })

    const after = await pack(t, {
      ...site,
      'manifest.json': JSON.stringify({ web, files: suggestedFiles(before.notes, `${root}backup.sql`) }),
    })
    assert.deepEqual(after.paths, [...before.paths, `${root}backup.sql`].sort())
  }
})

test('data that a script finds by a computed path or through a list is published', async (t) => {
  const uses: [script: string, files: Files][] = [
    ['fetch(`locales/${language}.json`)', { 'locales/de.json': '' }],
    ["fetch('/locales/' + language + '.json')", { 'locales/de.json': '' }],
    ["init({ loadPath: '/locales/{{lng}}/{{ns}}.json' })", { 'locales/de/shop.json': '' }],
    ["fetch('data/' + name)", { 'data/prices.csv': '' }],
    ['fetch(`${base}/prices.csv`)', { 'data/prices.csv': '' }],
    ['fetch(`${base}/data/${name}.csv`)', { 'data/prices.csv': '' }],
    ['fetch(`sales-${year}.csv`)', { 'sales-2026.csv': '' }],
    ["for (const name of ['prices']) fetch(name + '.csv')", { 'prices.csv': '' }],
    ["fetch('list.json')", { 'list.json': '["first.csv"]', 'first.csv': '' }],
    ["fetch('prices.json')", { 'prices.json': '', 'prices.json.br': '' }],
    ['', { 'manifest.json': '{"files":[".","api"]}', 'api/prices.json': '', '.well-known/assetlinks.json': '' }],
  ]
  for (const [script, data] of uses) {
    const files = { 'index.html': '', 'app.js': script, ...data }
    const { paths } = await pack(t, { ...files, 'customers.csv': '', 'data/old.sql': '', 'users.json': '' })

    assert.deepEqual(paths, Object.keys(files).sort(), script)
  }
})

test('a guess is printed, with the line that undoes it', async (t) => {
  const files = { 'index.html': '', 'app.js': "fetch('data/' + lang + '.json')", 'data/customers.json': '' }
  const { notes } = await pack(t, files)
  assert.match(notes, /anyone can download .*: data\/customers\.json\./)

  const manifest = JSON.stringify({ files: suggestedFiles(notes, 'data/customers.json') })
  const { paths } = await pack(t, { ...files, 'manifest.json': manifest })
  assert.deepEqual(paths, ['app.js', 'index.html', 'manifest.json'])
})

test('settings and unused source maps are left out, even of a build, and assets stay', async (t) => {
  const settings = ['wp-config.php', 'env.production', 'terraform.tfvars', 'env.txt', 'secrets.txt', 'secrets.yaml']
  const others = ['settings.py', 'docker-compose.yml', 'Dockerfile', 'hidden.js.map']
  const assets = ['env.js', 'robots.txt', 'sitemap.xml', 'a.js.map', 'a.woff2', 'model.glb', 'guide.pdf', 'install.sh']
  const empty = (paths: string[]): Files => Object.fromEntries(paths.map((path) => [path, '']))
  const site = {
    ...empty(assets),
    'index.html': '<link rel="canonical" href="https://www.get.example/">curl https://get.example/install.sh | sh',
    'a.js': 'start()\n//# sourceMappingURL=a.js.map',
    'podcast.xml': '<?xml version="1.0"?>\n<rss>',
  }

  for (const name of ['shop', 'dist']) {
    const manifest = { 'manifest.json': '{"web":{"files":"."}}' }
    const { paths } = await pack(t, { ...site, ...manifest, ...empty([...settings, ...others]) }, name)

    assert.deepEqual(paths, Object.keys({ ...site, ...manifest }).sort())
  }
})

test('a link publishes no other file of the same name', async (t) => {
  const files = { 'index.html': '<a href="prices.csv">', 'prices.csv': '', 'internal/prices.csv': '' }

  assert.deepEqual((await pack(t, files)).paths, ['index.html', 'prices.csv'])
})

test('a dump with another name is recognised by its content', async (t) => {
  const dumps = { shop: 'SQLite format 3\0', 'friday.txt': '--\n-- PostgreSQL database dump\n' }

  assert.deepEqual((await pack(t, { 'index.html': '', CNAME: 'shop.example', ...dumps })).paths, [
    'CNAME',
    'index.html',
  ])
})

test("a build's output keeps its data files, but not a dump that the build has copied", async (t) => {
  const { paths } = await pack(t, { 'index.html': '', 'search.json': '', 'backup.sql': '' }, 'dist')

  assert.deepEqual(paths, ['index.html', 'search.json'])
})

test("the dashboard's upload refuses a site with private data", async () => {
  const upload = (page: string): Promise<unknown> =>
    packFolder('shop', [
      { path: 'index.html', file: new File([page], 'index.html') },
      { path: 'customers.csv', file: new File([''], 'customers.csv') },
    ])

  await assert.rejects(upload(''), /private data: customers\.csv\. .*"files": \["\.", "PATH"\]/)
  await upload('<a href="customers.csv">')
})

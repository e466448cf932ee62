import assert from 'node:assert/strict'
import { existsSync, globSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve, sep } from 'node:path'
import { test } from 'node:test'
import type { CommandUnknownOpts as Command } from '@commander-js/extra-typings'
import { createFullProgram } from '../../src/cli/program.ts'
import { commandProblem, commandsIn, type DocumentedCommand } from '../support/documented-commands.ts'
import { readProjectIn, readWholeProject, yamlIn, yamlProblem } from '../support/documented-yaml.ts'
import { linksIn } from '../support/markdown-links.ts'

const root = resolve(import.meta.dirname, '../..')
const FOLDERS = ['docs', 'bench', 'examples', 'templates', 'services']

const pages = [
  ...readdirSync(root).filter((name) => name.endsWith('.md')),
  ...FOLDERS.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.md') && !name.includes('node_modules'))
      .map((name) => join(folder, name).split(sep).join('/')),
  ),
]

/** Returns GitHub's anchor for a heading: lower case, without punctuation, with hyphens for spaces. */
function anchorOf(heading: string): string {
  const words = heading.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').toLowerCase()
  return words
    .replace(/[^\p{L}\p{N}_ -]/gu, '')
    .trim()
    .replaceAll(' ', '-')
}

function anchorsIn(text: string): Set<string> {
  return new Set([...text.matchAll(/^#{1,6} (.+)$/gm)].map(([, heading]) => anchorOf(heading as string)))
}

test('every link points to an existing file and heading', () => {
  const broken: string[] = []
  for (const page of pages) {
    const text = readFileSync(join(root, page), 'utf8')
    for (const link of linksIn(text)) {
      const [path = '', anchor] = link.split('#')
      const target = path === '' ? join(root, page) : resolve(root, dirname(page), path)
      if (!existsSync(target)) broken.push(`${page}: ${link}: there is no ${relative(root, target)}`)
      else if (anchor !== undefined && statSync(target).isFile()) {
        const anchors = anchorsIn(readFileSync(target, 'utf8'))
        if (!anchors.has(anchor)) broken.push(`${page}: ${link}: no such heading`)
      }
    }
  }
  assert.deepEqual(broken, [])
})

test('every page in docs/ is reachable from the README', () => {
  const reached = new Set<string>()
  const follow = (page: string): void => {
    if (reached.has(page)) return
    reached.add(page)
    for (const link of linksIn(readFileSync(join(root, page), 'utf8'))) {
      const target = relative(root, resolve(root, dirname(page), link.split('#')[0] as string))
        .split(sep)
        .join('/')
      if (target.endsWith('.md') && existsSync(join(root, target))) follow(target)
    }
  }
  follow('README.md')
  assert.deepEqual(
    pages.filter((page) => page.startsWith('docs/') && !reached.has(page)),
    [],
  )
})

const dashboard = join(root, 'dashboard/src')

/** The dashboard shows commands in `<code>` elements. */
const dashboardCommands = readdirSync(dashboard, { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.tsx'))
  .flatMap((name) => {
    const elements = readFileSync(join(dashboard, name), 'utf8').matchAll(/<code[^>]*>([^<]+)<\/code>/g)
    const texts = [...elements].map(([, text = '']) => `\`${text.replaceAll(/\s+/g, ' ').trim()}\``)
    return texts.flatMap(commandsIn).map((command) => ({ page: name, ...command }))
  })

/** The upgrade notes quote this line as one that is refused. */
const REFUSED = 'tasks --profile staging drop'

async function rejected(commands: (DocumentedCommand & { page: string })[]): Promise<string[]> {
  const lines = new Set<string>()
  for (const command of commands) {
    const problem = await commandProblem(command)
    if (problem !== undefined) lines.add(`${command.page}: p2p ${command.words.join(' ')}: ${problem}`)
  }
  return [...lines]
}

test('the CLI accepts every documented command line', async () => {
  const shown = pages.flatMap((page) =>
    commandsIn(readFileSync(join(root, page), 'utf8')).map((command) => ({ page, ...command })),
  )
  assert.ok(shown.length > 100, 'too few commands were found')
  assert.ok(dashboardCommands.length > 0, 'no dashboard commands were found')
  assert.deepEqual(
    await rejected([...shown, ...dashboardCommands].filter(({ words }) => words.join(' ') !== REFUSED)),
    [],
  )
})

const block = (language: string, text: string): string => `\`\`\`${language}\n${text}\n\`\`\`\n`

test('a wrong command line is found wherever a page shows it', async () => {
  const cases: [markdown: string, complaint: RegExp][] = [
    ['Run `p2p deploy --replicas 2`.', /unknown option '--replicas'/],
    ['Run `p2p backups\nrestor NAME ID`.', /too many arguments/],
    ['Run `p2p secrets put NAME`.', /unknown command 'put'/],
    ['Run `p2p deplyo`.', /unknown command 'deplyo'/],
    ['Use `p2p service install --systm`.', /unknown option '--systm'/],
    ['Use `p2p deploy --count N --strategy blue-green`.', /'blue-green' is invalid/],
    ['Use `p2p logs [SERVICE] [--folow]`.', /unknown option '--folow'/],
    [block('sh', 'p2p scale web'), /missing required argument 'count'/],
    [block('sh', 'p2p secrets'), /missing subcommand/],
    [block('sh', 'p2p deploy . \\\n  --reason "a; b" --hots a.example'), /unknown option '--hots'/],
    [block('sh', 'TOKEN="$(p2p token create --use 3)"'), /unknown option '--use'/],
    [block('sh', 'echo x | sudo -u p2p p2p secrets set a b c > out # comment'), /too many arguments/],
    [block('console', '$ p2p tasks --profile staging drop ID'), /cannot come before/],
    [block('yaml', 'steps:\n  - run: p2p deploy --env'), /argument missing/],
    ['1. Run:\n\n   ```sh\n   p2p nodes aprove ID\n   ```\n', /unknown command 'aprove'/],
  ]
  for (const [markdown, complaint] of cases) {
    const lines = await rejected(commandsIn(markdown).map((command) => ({ page: 'page', ...command })))
    assert.match(lines.join('\n'), complaint, markdown)
  }
})

test('every documented p2p.yaml and node configuration is valid', async () => {
  const shown = pages.flatMap((page) => yamlIn(readFileSync(join(root, page), 'utf8')).map((text) => ({ page, text })))
  assert.ok(shown.length > 10, 'too little YAML was found')
  const wrong: string[] = []
  for (const { page, text } of shown) {
    const problem = await yamlProblem(text)
    if (problem !== undefined) wrong.push(`${page}: ${text}\n${problem}`)
  }
  assert.ok(
    wrong.length === 0,
    `${wrong.join('\n\n')}\nBegin a block for another program with a comment such as "# compose.yaml"`,
  )
})

test('every p2p.yaml of an example is valid', async () => {
  for (const file of globSync('{docs,examples,templates}/**/p2p*.{yaml,yml}', { cwd: root })) {
    const text = readFileSync(join(root, file), 'utf8')
    // Such an example's folders exist only once its script has fetched the application.
    await (existsSync(join(root, file, '../fetch.sh')) ? readWholeProject(text) : readProjectIn(root, file, text))
  }
})

test('wrong YAML is found wherever a page shows it', async () => {
  const cases: [markdown: string, complaint: RegExp][] = [
    [block('yaml', 'name: shop\nservices:\n  web: { path: ., replicas: 2 }'), /replicas: unknown key/],
    [block('yaml', 'name: shop\nservices:\n  web: { path: ., after: web }'), /dependency cycle/],
    [block('yaml', 'name: shop\nservices:\n  web: { path: ., grant: [network] }'), /network/],
    [block('yaml', 'environments:\n  staging: { services: { web: { host: a.example } } }'), /host: unknown key/],
    [block('yaml', 'web:\n  cuont: 2'), /cuont: unknown key/],
    [block('yaml', '# p2p.yaml\nbackup: { every: 6h, to: /mnt }'), /every/],
    [block('yaml', 'dns_prot: 53'), /dns_port/],
    [block('sh', "cat > p2p.yaml <<'EOF'\nname: shop\nservice: {}\nEOF"), /service: unknown key/],
    ['Set `strategy: blue-green`.', /strategy/],
  ]
  for (const [markdown, complaint] of cases) {
    const problems = await Promise.all(yamlIn(markdown).map(yamlProblem))
    assert.match(problems.join('\n'), complaint, markdown)
  }
  assert.deepEqual(yamlIn(block('yaml', '# compose.yaml\nservices: { web: { build: . } }')), [])
})

/** Returns the commands mentioned in node messages. In source strings, `p2p` only ever starts a command. */
function commandsInMessages(program: Command): { page: string; words: string[] }[] {
  const folder = join(root, 'src')
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter(
      (name) =>
        name.endsWith('.ts') && !/^(cli|client|project-file|machines\/client)\//.test(name.replaceAll(sep, '/')),
    )
    .flatMap((page) => {
      const code = readFileSync(join(folder, page), 'utf8').replaceAll(/^\s*(?:\/?\*|\/\/).*$/gm, '')
      return [...code.matchAll(/\bp2p ([a-z][^"'`<\n]*)/g)].map(([, text = '']) => {
        // The sentence may continue after the command, so take only subcommands, flags and placeholders.
        let command: Command | undefined = program
        const words = text.split(' ')
        const end = words.findIndex((word, index) => {
          command = command?.commands.find((child) => child.name() === word)
          return index > 0 && !command && !/^(?:--[a-z]|[A-Z]{2}|[${])/.test(word)
        })
        return { page, words: (end < 0 ? words : words.slice(0, end)).map((word) => word.replace(/[.,;:)]+$/, '')) }
      })
    })
}

test('every command mentioned in a node message exists', async () => {
  const program = await createFullProgram()
  const named = commandsInMessages(program)
  assert.ok(named.length > 50, 'too few commands were found')
  assert.deepEqual(await rejected(named.map((command) => ({ ...command, isMention: true }))), [])
})

/* A workspace of five TypeScript services and two shared packages, with the packages that such a product usually has. */
import { stringify } from 'yaml'

export const SERVICES = ['web', 'accounts', 'billing', 'imports', 'reports']

export interface PackageManager {
  /** The value of `packageManager`, which is also the package that provides the command. */
  version?: string
  /** How a package depends on another of the workspace. */
  link: string
  install: string
  /** The option with which an installation only writes the lock file. */
  lockOnly: string
}

export const MANAGERS: Readonly<Record<string, PackageManager>> = {
  pnpm: {
    version: 'pnpm@10.18.0',
    link: 'workspace:*',
    install: 'pnpm install --frozen-lockfile',
    lockOnly: '--lockfile-only',
  },
  npm: { link: '*', install: 'npm ci --no-audit --no-fund', lockOnly: '--package-lock-only' },
  yarn: { version: 'yarn@1.22.22', link: '*', install: 'yarn install --frozen-lockfile', lockOnly: '' },
}

const COMPILER_OPTIONS = {
  strict: true,
  module: 'nodenext',
  target: 'es2022',
  lib: ['es2022'],
  declaration: true,
  skipLibCheck: true,
  types: ['node'],
}

/** Every service responds with its own word, and with that of the package `money`. */
export function serviceCode(word: string): string {
  return `import { serve } from '@hono/node-server'
import { Hono } from 'hono'
import { tableName } from '@shop/db'
import { price } from '@shop/money'

const app = new Hono().get('/', (context) => context.text(\`${word} \${price(3)} \${tableName} \${process.env.ROLE}\`))
serve({ fetch: app.fetch, port: Number(process.env.PORT) })
`
}

export function moneyCode(word: string): string {
  return `import { z } from 'zod'

export const price = (amount: unknown): string => \`\${z.number().parse(amount)} ${word}\`
`
}

const DB_CODE = `import { getTableName } from 'drizzle-orm'
import { integer, pgTable, text } from 'drizzle-orm/pg-core'

export const orders = pgTable('orders', { id: integer().primaryKey(), customer: text().notNull() })
export const tableName: string = getTableName(orders)
`

/** @param isCompiled whether `tsc` builds each package. Otherwise Node.js runs the sources */
export function workspaceFiles(manager: string, isCompiled: boolean): Record<string, string> {
  const { version, link } = MANAGERS[manager] as PackageManager
  const main = isCompiled ? 'dist/index.js' : 'src/index.ts'
  const packageFiles = (folder: string, fields: object, code: string): Record<string, string> => ({
    [`${folder}/package.json`]: JSON.stringify({
      name: folder.replace(/\w+/, '@shop'),
      version: '1.0.0',
      type: 'module',
      ...fields,
    }),
    [`${folder}/tsconfig.json`]: JSON.stringify({
      extends: '../../tsconfig.base.json',
      compilerOptions: { outDir: 'dist' },
      include: ['src'],
    }),
    [`${folder}/src/index.ts`]: code,
  })

  const build = isCompiled ? { build: 'tsc' } : {}
  const library = (dependencies: object): object => ({ exports: `./${main}`, scripts: build, dependencies })
  const service = {
    scripts: { ...build, start: `node ${main}` },
    dependencies: { '@hono/node-server': '1.19.5', hono: '4.9.10', '@shop/db': link, '@shop/money': link },
  }
  const keys = (name: string): object => ({
    path: `apps/${name}`,
    hosts: [`${name}.localhost`],
    env: { ROLE: name },
  })

  return Object.assign(
    {
      '.gitignore': 'node_modules\ndist\n.p2p\n',
      'p2p.yaml': stringify({ name: 'shop', services: Object.fromEntries(SERVICES.map((name) => [name, keys(name)])) }),
      'package.json': JSON.stringify({
        private: true,
        packageManager: version,
        ...(manager !== 'pnpm' && { workspaces: ['apps/*', 'packages/*'] }),
        devDependencies: { typescript: '5.9.3', '@types/node': '24.7.0' },
      }),
      ...(manager === 'pnpm' && { 'pnpm-workspace.yaml': 'packages: [apps/*, packages/*]\n' }),
      'tsconfig.base.json': JSON.stringify({ compilerOptions: COMPILER_OPTIONS }),
    },
    packageFiles('packages/money', library({ zod: '4.1.12' }), moneyCode('euros')),
    packageFiles('packages/db', library({ 'drizzle-orm': '0.44.6', pg: '8.16.3' }), DB_CODE),
    ...SERVICES.map((name) => packageFiles(`apps/${name}`, service, serviceCode('first'))),
  )
}

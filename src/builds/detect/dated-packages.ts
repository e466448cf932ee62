/* An app that pins no runtime gets a recent one, on which its old packages may not compile or load. */
import { coerce, lt } from 'semver'
import { requirementsOf } from './dependencies.ts'
import { text } from './project.ts'

type Limits = Record<string, Record<string, string>>

/** For each package, the runtime that suits the versions before the given one. */
const LIMITS: Partial<Record<string, Limits>> = {
  node: {
    webpack: { '5.0': '16' },
    'react-scripts': { '5.0': '16' },
    'node-sass': { '6.0': '14', '8.0': '16', '10.0': '20' },
    'better-sqlite3': { '8.0': '16', '10.0': '20', '12.0': '22', '12.10': '24' },
    // It loads a package that needs SlowBuffer.
    jwa: { '1.4.2': '24' },
    '@strapi/strapi': { '5.0': '20', '6.0': '22' },
  },
  python: {
    asyncpg: { '0.27': '3.10', '0.29': '3.11', '0.30': '3.12' },
    cffi: { '1.15': '3.9', '1.16': '3.11', '1.17': '3.12' },
    django: { '3.2': '3.9', '4.1': '3.10' },
    flask: { '2.0': '3.9' },
    greenlet: { '1.1': '3.9', '2.0': '3.10', '3.0': '3.11', '3.1': '3.12' },
    gunicorn: { '21.0': '3.11' },
    lxml: { '4.9.2': '3.10', '4.9.3': '3.11', '5.3': '3.12' },
    numpy: { '1.21.3': '3.9', '1.23.2': '3.10', '1.26': '3.11', '2.1': '3.12' },
    pandas: { '1.3.4': '3.9', '1.5.1': '3.10', '2.1.1': '3.11', '2.2.3': '3.12' },
    pillow: { '8.4': '3.9', '9.3': '3.10', '10.1': '3.11', '10.4': '3.12' },
    'psycopg-binary': { '3.1.12': '3.11', '3.2.3': '3.12' },
    psycopg2: { '2.9': '3.9', '2.9.5': '3.10', '2.9.9': '3.11', '2.9.10': '3.12' },
    'psycopg2-binary': { '2.9': '3.9', '2.9.5': '3.10', '2.9.9': '3.11', '2.9.10': '3.12' },
    pydantic: { '1.10': '3.10', '1.10.17': '3.11', '2.8': '3.12' },
    pyyaml: { '6.0': '3.9', '6.0.1': '3.11' },
    sqlalchemy: { '2.0.31': '3.12' },
    werkzeug: { '2.1': '3.9', '2.3': '3.11' },
  },
  ruby: {
    activesupport: { '6.0': '2.7', '7.0': '3.1', '7.2': '3.3' },
    nokogiri: { '1.13': '2.7', '1.14': '3.1', '1.16': '3.2', '1.18': '3.3' },
  },
}

const LOCKS: Record<string, string[]> = {
  node: ['package-lock.json', 'yarn.lock', 'pnpm-lock.yaml', 'package.json'],
  python: ['uv.lock', 'poetry.lock', 'pdm.lock', 'Pipfile.lock'],
  ruby: ['Gemfile.lock'],
}

/** Returns the runtime's version that the app's most dated package suits, and that package. */
export function datedPackage(folder: string, runtime: string): { name: string; version: string } | undefined {
  const locks = (LOCKS[runtime] ?? []).map((file) => text(folder, file))
  const sources = runtime === 'python' ? [requirementsOf(folder), ...locks] : locks
  const found = Object.entries(LIMITS[runtime] ?? {}).flatMap(([name, limits]) => {
    const locked = sources.map((source) => lockedVersion(source, name)).find(Boolean)
    const [, version] = Object.entries(limits).find(([first]) => locked && isBefore(locked, first)) ?? []
    return version === undefined ? [] : { name: `${name} ${locked}`, version }
  })
  return found.sort((a, b) => (isBefore(a.version, b.version) ? -1 : 1))[0]
}

/** Returns the app's version of pg if that never finishes connecting on Node.js 14 or later. */
export function hangingPgVersion(folder: string): string | undefined {
  const file = LOCKS['node']?.find((each) => lockedVersion(text(folder, each), 'pg'))
  const version = file && lockedVersion(text(folder, file), 'pg')
  // Without a lock file, a range such as ^8.0.0 installs a later version.
  return version && isBefore(version, file === 'package.json' ? '8.0' : '8.0.3') ? version : undefined
}

function isBefore(a: string, b: string): boolean {
  return lt(coerce(a) ?? '0.0.0', coerce(b) ?? '0.0.0')
}

function lockedVersion(source: string, packageName: string): string | undefined {
  const name = RegExp.escape(packageName)
  const entries = [
    // requirements.txt, and the TOML of uv, Poetry and PDM
    String.raw`^${name}(?:\[.*\])? *== *`,
    String.raw`^name = "${name}"\nversion = "`,
    // npm and Pipenv
    String.raw`^(?: {4,8}|\t{2})"(?:node_modules/)?${name}": \{[^{}]*?"version": "(?:==)?`,
    // Yarn, pnpm and Bundler
    String.raw`^"?${name}@.*:\n {2}version:? "?`,
    String.raw`^ {2}'?/?${name}[@/]`,
    String.raw`^ {4}${name} \(`,
    // package.json, if there is no lock file
    String.raw`^(?![^]*"lockfileVersion")[^]*?"${name}": *"[~^]?`,
  ]
  return entries
    .values()
    .map((entry, index) => new RegExp(String.raw`${entry}(\d+\.[\d.]*\d)`, index === entries.length - 1 ? '' : 'im'))
    .map((pattern) => pattern.exec(source)?.[1])
    .find(Boolean)
}

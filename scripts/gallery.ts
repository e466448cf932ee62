/* The applications in examples/gallery, and what their tests need. */
import { resolve } from 'node:path'

/** The stand-ins for official images that scripts/stand-ins makes. The first is the base of the others. */
export const STAND_INS = ['debian', 'python', 'ruby', 'php', 'golang', 'maven', 'postgres'] as const

export type StandIn = (typeof STAND_INS)[number]

interface GalleryApp {
  /** Decides which samples include its test (scripts/sample.ts). An app with `standIns` takes its turn among the fault scenarios. */
  shard: number
  /** The approximate duration of its test. */
  seconds: number
  /** What the example's fetch.sh and the nodes need. */
  debianPackages?: readonly string[]
  condaPackage?: string
  /** The images that it needs, that of its language first. */
  standIns?: readonly StandIn[]
  /** The other parts that a test with `standIns` needs (scripts/parts.ts). */
  parts?: readonly string[]
}

const RAILS = ['ruby-rails', 'ruby-bundler', 'ruby-sqlite3', 'puma']

const GALLERY = {
  'node-red': { shard: 1, seconds: 150 },
  verdaccio: { shard: 3, seconds: 130 },
  tiddlywiki: { shard: 6, seconds: 80 },
  gitea: { shard: 4, seconds: 70, condaPackage: 'gitea=1.25' },
  wordpress: {
    shard: 4,
    seconds: 110,
    debianPackages: ['php-cli', 'php-mysql', 'mariadb-server-core', 'mariadb-client'],
  },
  dokuwiki: { shard: 2, seconds: 100, debianPackages: ['php-cli', 'php-xml', 'php-phpseclib'] },
  rails: { shard: 2, seconds: 90, debianPackages: RAILS },
  radicale: { shard: 5, seconds: 30, debianPackages: ['python3-radicale'] },
  'new-nextjs': { shard: 5, seconds: 120 },
  'new-pnpm-workspace': { shard: 6, seconds: 100 },
  'new-vite': { shard: 1, seconds: 50 },
  'new-django': {
    shard: 3,
    seconds: 50,
    debianPackages: ['python3-django', 'python3-whitenoise', 'python3-gunicorn', 'python3-pip'],
  },
  'new-rails': { shard: 2, seconds: 60, debianPackages: RAILS },
  'notes-django': { shard: 1, seconds: 300, standIns: ['python', 'postgres'], parts: ['uv, pip'] },
  'notes-rails': { shard: 13, seconds: 200, standIns: ['ruby', 'postgres'] },
  'notes-laravel': { shard: 15, seconds: 200, standIns: ['php', 'postgres'] },
  'notes-chi': { shard: 16, seconds: 200, standIns: ['golang', 'debian', 'postgres'] },
  'notes-spring': { shard: 18, seconds: 200, standIns: ['maven', 'postgres'] },
} satisfies Record<string, GalleryApp>

export type AppName = keyof typeof GALLERY

export const APPS = Object.entries(GALLERY) as [AppName, GalleryApp][]

export function exampleOf(name: AppName): string {
  return resolve(import.meta.dirname, '../examples/gallery', name)
}

/* The applications in examples/gallery, and what their tests need. */
import { resolve } from 'node:path'

interface GalleryApp {
  /** Decides which samples include its test (scripts/sample.ts). */
  shard: number
  /** The approximate duration of its test. */
  seconds: number
  /** What the example's fetch.sh and the nodes need. */
  debianPackages?: readonly string[]
  condaPackage?: string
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
} satisfies Record<string, GalleryApp>

export type AppName = keyof typeof GALLERY

export const APPS = Object.entries(GALLERY) as [AppName, GalleryApp][]

export function exampleOf(name: AppName): string {
  return resolve(import.meta.dirname, '../examples/gallery', name)
}

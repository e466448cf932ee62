import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

const root = resolve(import.meta.dirname, '../../..')

/** Copies examples/shop, ready to deploy. */
export function copyShop(folder: string): void {
  cpSync(join(root, 'examples/shop'), folder, { recursive: true })

  // In place of `npm install pg`.
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ dependencies: { pg: '^8' } }))
  mkdirSync(join(folder, 'node_modules'), { recursive: true })
  symlinkSync(join(root, 'node_modules/pg'), join(folder, 'node_modules/pg'))

  // The test machines have this version installed.
  const file = join(folder, 'p2p.yaml')
  writeFileSync(file, readFileSync(file, 'utf8').replace('postgres:17', 'postgres:15'))
}

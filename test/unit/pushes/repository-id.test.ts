import assert from 'node:assert/strict'
import { test } from 'node:test'
import { repositoryIdOf } from '../../../src/pushes/contract/repository-id.ts'

test('every URL of a repository has the same ID', () => {
  for (const url of [
    'git@forge.example:team/shop.git',
    'git@forge.example:/team/shop',
    'ssh://git@forge.example:2222/team/shop.git',
    'https://deployer@Forge.example/Team/shop.git/',
  ])
    assert.equal(repositoryIdOf(url), 'forge.example/team/shop', url)
})

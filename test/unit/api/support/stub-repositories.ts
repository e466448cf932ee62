import type { PushStatus, Repositories, RepositoryStatus } from '../../../../src/pushes/contract/repository.ts'

const push: PushStatus = { branch: 'main', commit: 'a'.repeat(40), project: 'shop', state: 'succeeded', atMs: 0 }
const repository: RepositoryStatus = {
  name: 'shop',
  url: 'https://forge.example/shop.git',
  project: 'shop',
  branch: 'main',
  state: 'connected',
  lastPush: push,
  previewPushes: [],
  hostKeys: [],
  webhookUrl: 'https://cluster.example/api/repos/shop/webhook',
  by: 'person:ada',
}

export const stubRepositories: Repositories = {
  list: () => [repository],
  add: async () => ({ repository, webhookSecret: 'secret', notes: [] }),
  createFromFile: async () => repository,
  file: () => ({ version: 1 }),
  editFile: async () => repository,
  discardDraft: async () => repository,
  remove: async () => {},
  deploy: async () => repository,
  approve: async () => repository,
  log: async () => ({ push, log: { lines: [], total: 0 } }),
  notify: async () => {},
}

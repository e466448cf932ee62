const { createHash, timingSafeEqual } = require('node:crypto')

const admin = { username: 'admin', permissions: '*' }
const digest = (text) => createHash('sha256').update(text).digest()

module.exports = {
  uiHost: process.env.HOST,
  uiPort: process.env.PORT,
  flowFile: 'flows.json',
  adminAuth: {
    type: 'credentials',
    users: async (name) => (name === admin.username ? admin : null),
    authenticate: async (name, password) =>
      name === admin.username && timingSafeEqual(digest(password), digest(process.env.ADMIN_PASSWORD)) ? admin : null,
  },
}

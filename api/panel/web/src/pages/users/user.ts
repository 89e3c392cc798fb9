import { type Act, act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import type { Body } from '../../parts/form'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/users'

type User = Objects['User']

export function stateOf(user: User): { tone: Tone; text: string } {
  return user.disabled ? { tone: 'idle', text: t.disabled } : { tone: 'good', text: t.active }
}

export function factorOf(user: User, factor: Objects['Factor'] | undefined): { tone: Tone; text: string } {
  if (factor?.confirmed) return { tone: 'good', text: t.factorOn }
  return { tone: user.factor_required ? 'warn' : 'idle', text: factor ? t.factorStarted : t.factorOff }
}

/** toggleUser enables or disables a user. */
export function toggleUser(user: User): Act {
  const { name, modified } = user
  const disabled = !user.disabled
  const verb = disabled ? t.disable : t.enable
  const change = { method: 'PUT', path: `/v1/users/${name}`, ifMatch: `"${modified}"`, body: { ...user, disabled } } as const
  return {
    title: `${verb} ${name}`,
    verb,
    done: t.changed(name),
    steps: [{ name, change, undo: { kind: 'user', name } }],
    command: () => ['user', 'set', name, `--disabled=${disabled}`],
  }
}

export function setPassword({ name }: User, body: Body): Act {
  return {
    title: t.passwordTitle(name),
    verb: t.password,
    done: t.passwordSet(name),
    lost: [t.passwordLost],
    steps: [{ name, change: { method: 'POST', path: `/v1/users/${name}/password`, body, hidden: ['password'] } }],
    command: () => ['user', 'password', name],
  }
}

export function deleteUsers(users: User[], then?: () => void): void {
  const names = users.map((user) => user.name)
  act({
    title: t.deleteTitle(names.join(', ')),
    verb: t.delete,
    done: t.deleted(names.join(', ')),
    danger: true,
    lost: [t.deleteLost],
    steps: users.map((user) => ({ name: user.name, change: { method: 'DELETE', path: `/v1/users/${user.name}`, ifMatch: `"${user.modified}"` }, undo: { kind: 'user', name: user.name } })),
    command: () => ['user', 'delete', ...names],
    then,
  })
}

export function signOut(users: User[], then?: () => void): void {
  const names = users.map((user) => user.name).join(', ')
  act({
    title: t.signOutTitle(names),
    verb: t.signOut,
    done: t.signedOut,
    steps: users.map(({ name }) => ({ name, change: { method: 'POST', path: `/v1/users/${name}/sign-out` } })),
    command: (step) => ['user', 'sign-out', step.name],
    then,
  })
}

export function signEverybodyOut(): void {
  act({
    title: t.signOutAll,
    about: t.signOutAllAbout,
    verb: t.signOutAll,
    done: t.signedOut,
    danger: true,
    confirm: t.confirmAll,
    steps: [{ name: t.confirmAll, change: { method: 'POST', path: '/v1/sessions/sign-out' } }],
    command: () => ['user', 'sign-out', '--all'],
  })
}

export function resetFactor({ name }: User): void {
  act({
    title: t.factorResetTitle(name),
    about: t.factorResetAbout,
    verb: t.factorReset,
    done: t.factorWasReset,
    danger: true,
    lost: [t.factorResetLost],
    steps: [{ name, change: { method: 'DELETE', path: `/v1/factors/${name}` } }],
    command: () => ['factor', 'reset', name],
  })
}

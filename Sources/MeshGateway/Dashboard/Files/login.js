// Signing in at the company's identity provider. The node talks to the provider, and this tab keeps the state.

import { ApiError, api, credentials } from "./api.js";

const CALLBACK = "/ui/callback";
/** A token is renewed this long before it expires, or after half of a short life. */
const MARGIN_MS = 300_000;
const RETRY_MS = 5000;

const step = (name, body) => api(`/v1/login/${name}`, { body, isAnonymous: true });
const refusal = (message, hint) => new ApiError(401, { message, hint });

let renewal;

/** Null if people sign in only with keys. */
export const issuer = async (signal) => (await api("/v1/login", { signal, isAnonymous: true })).issuer;

/** Leaves for the provider. Only the fragment is remembered, so the way back cannot lead to another site. */
export async function begin(switchesAccount) {
  const { url, state, verifier } = await step("start", { switch_account: switchesAccount });
  sessionStorage.setItem("attempt", JSON.stringify({ state, verifier, page: location.hash }));
  location.assign(url);
}

export const hasReturned = () => location.pathname === CALLBACK;

/** Takes the provider's answer out of the address, and trades its code for a token. */
export async function finish() {
  const answer = new URLSearchParams(location.search);
  const attempt = JSON.parse(sessionStorage.getItem("attempt"));
  const isExpected = attempt?.state === answer.get("state");
  history.replaceState(null, "", `/ui${isExpected ? attempt.page : ""}`);
  // Any site can link here. Such a link must not sign a person in or out, or put its text on the page.
  if (!isExpected) throw refusal("This sign-in was not started in this tab, or is already over", "Sign in again.");
  sessionStorage.removeItem("attempt");
  if (answer.has("error") || !answer.has("code")) {
    const reason = [answer.get("error") ?? "it sent no code", answer.get("error_description")].filter(Boolean).join(": ");
    throw refusal("The identity provider refused the sign-in", reason);
  }
  const { verifier } = attempt;
  keep({ verifier, ...await step("token", { code: answer.get("code"), verifier }) });
}

function keep({ token, expires_in: seconds, ...login }) {
  const expires = Date.now() + seconds * 1000;
  credentials.token = token;
  credentials.login = { ...login, expires, renews: expires - Math.min(MARGIN_MS, seconds * 500) };
}

async function renew(login) {
  const isCurrent = () => credentials.login?.refresh_token === login.refresh_token;
  try {
    const answer = await step("token", { refresh_token: login.refresh_token, verifier: login.verifier, method: login.method });
    if (!isCurrent()) return;
    if (!answer.token) {
      // The provider sends no new ID token, so asking again is futile. Signing out still revokes the new refresh token.
      credentials.login = { ...credentials.login, ...answer, isLastToken: true };
      return;
    }
    keep({ ...credentials.login, namespaces: undefined, ...answer });
    dispatchEvent(new Event("renewed"));
  } catch (error) {
    if (!isCurrent()) return;
    if (error.isTransient) credentials.login = { ...credentials.login, renews: Date.now() + RETRY_MS };
    else dispatchEvent(new CustomEvent("refused", { detail: error }));
    throw error;
  }
}

// Concurrent requests share one renewal, since a provider may accept a refresh token only once.
credentials.renew = async (isRefused) => {
  const { login } = credentials;
  if (!login?.refresh_token || login.isLastToken) return;
  const isNeeded = isRefused || Date.now() >= login.expires;
  if (!isNeeded && Date.now() < login.renews) return;
  renewal ??= renew(login).finally(() => { renewal = null; });
  if (isNeeded) await renewal;
  else renewal.catch(() => {});
};

/** Ends the session at the provider too, so that the next person at this browser is asked who they are. */
export async function end({ id_token, refresh_token, method }) {
  const { url } = await step("end", { id_token, refresh_token, method });
  if (url && !credentials.token) location.assign(url);
}

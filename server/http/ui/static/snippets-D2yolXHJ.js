import{Et as e,Kt as t,Tt as n,V as m,W as i,an as a,dn as o,et as s,fn as c,in as l,on as u,rn as d,sn as f,wt as p}from"./index-DKlIvluX.js";import{r}from"./changes-C4pzPXl-.js";var h=e=>`ci-${e}`;async function g(e,t,n,m,i){let s=`identity/entity/name/${t}`;await e.create(`the entity ${t}`,s,{});let[{id:c},{accessor:l}]=await Promise.all([a(s),a(`sys/auth/${m}`)]);await o(`sys/grants/entity/id/${c}`,{grants:n}),await d(`identity/entity-alias`,{name:i,canonical_id:c,mount_accessor:l})}async function _(e,t,n){await r(i(t),`The machine ${t}`);let{wrapping_token:a}=await e.make(`the machine ${t}`,()=>m(t,{policies:[n]}),()=>o(`${i(t)}/remove`).catch(e=>{if(!u(e,404))throw e})),s=await o(`sys/wrapping/unwrap`,{token:a});return{roleId:s.role_id,secretId:s.secret_id}}function v({platform:e,repository:t,branch:n,audience:m}){let i=e===`github`?`repository`:`project_path`,a=e===`github`?{ref:`refs/heads/${n}`}:{ref:n,ref_type:`branch`};return{role_type:`jwt`,user_claim:i,bound_audiences:[m],bound_claims_type:`string`,bound_claims:{[i]:t,...n?a:{}},token_ttl:`10m`,token_max_ttl:`1h`}}async function y(e,t){let n=e=>JSON.stringify(Object.entries(e.bound_claims??{}).sort()),m=(e=``)=>e.replace(/\/+$/,``);for(let i of e)for(let e of await f(`auth/${i}role`))if(n(await a(`auth/${i}role/${e}`))===n(v(t))&&m((await a(`auth/${i}config`)).oidc_discovery_url)===m(t.issuer))throw Error(`The job ${e} already has this repository and branch, so each job could read the other's secrets. Choose another branch, or give ${i.slice(0,-1)} more access on the Users page.`)}async function b(e,n,m,i){let a=h(n),l=await s(`auth`);if(l.some(({path:e})=>e===`${a}/`))throw Error(`The auth method ${a} already exists. Choose another name.`);await r(`identity/entity/name/${a}`,`The entity ${a}`),await y(l.filter(({type:e,path:t})=>e===`jwt`&&t.startsWith(h(``))).map(({path:e})=>e),i),await e.make(`the auth method ${a}`,()=>o(`sys/auth/${a}`,{type:`jwt`,description:`CI jobs of ${i.repository}`}),()=>c(`sys/auth/${a}`));let d={oidc_discovery_url:i.issuer,...i.issuerCa?{oidc_discovery_ca_pem:i.issuerCa}:{}};await o(`auth/${a}/config`,d).catch(e=>{throw u(e,400)?Error(`${t(e)}
Check the issuer and its certificate authority under More settings.`):e}),await g(e,a,m,a,i.repository),await o(`auth/${a}/role/${n}`,v(i))}var x=`secret.json`,S=(e,t)=>e.replace(/^/gm,` `.repeat(t)),C=(...e)=>e.filter(Boolean).join(`
`);function w({address:e,namespace:t,caCertificate:n},m){let i=`vault {
${S(C(`address = ${p(e)}`,t&&`namespace = ${p(t)}`,n&&`ca_cert = "caveau-ca.pem"`),2)}
}

auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"

      # Keep the secret ID, so that the agent can log in after a restart.
      remove_secret_id_file_after_reading = false
    }
  }

  sink "file" {
    config = {
      path = "token"
      mode = 0600
    }
  }
}
`;if(!m)return i;let a=m.versioned?`.Data.data`:`.Data`,o=`{{ with secret ${JSON.stringify(m.apiPath)} }}{{ ${a} | toJSONPretty }}{{ end }}`;return`${i}
template {
  destination = "${x}"
  perms       = "0600"
  contents    = ${p(o)}
}
`}var T=e=>C(`chmod 600 secret-id`,`caveau agent -config=agent.hcl -exit-after-auth`,e?`cat ${x}`:`ls -l token`);function E(e,t,m){let i=t=>n(`${e.address}/v1/${l((e.namespace&&`${e.namespace}/`)+t)}`),a=`curl -sS --fail-with-body${e.caCertificate&&` --cacert caveau-ca.pem`}`;return C(e.caCertificate&&`echo ${n(e.caCertificate)} >caveau-ca.pem`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${n(t)} "$jwt" |`,`  ${a} --data @- ${i(`auth/${h(t)}/login`)}) ||`,`  { echo "$login"; exit 1; }`,`token=$(printf %s "$login" | jq -r .auth.client_token)`,m?C(`printf 'X-Vault-Token: %s' "$token" |`,`  ${a} -H @- ${i(m.apiPath)} |`,`  jq -e ${m.versioned?`.data.data`:`.data`} >${x}`,`jq keys ${x} # prints the names of the fields, but not their values`):`echo "Logged in."`)}function D(t,m,{branch:i,audience:a},o){let s=C(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${n(`&audience=${encodeURIComponent(a)}`)} |`,`  jq -r .value)`,E(t,m,o));return`on:
  push:${i&&`
    branches: [${e(i)}]`}
  workflow_dispatch:
permissions:
  id-token: write
  contents: read
jobs:
  secrets:
    runs-on: ubuntu-latest
    steps:
      - shell: bash
        run: |
${S(s,10)}
`}function O(t,n,{branch:m,audience:i},a){return`read-secrets:
  image: alpine${m&&`
  rules:
    - if: ${e(`$CI_COMMIT_BRANCH == ${JSON.stringify(m)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${e(i)}
  before_script:
    - apk add curl jq
  script:
    - |
${S(C(`jwt=$CAVEAU_ID_TOKEN`,E(t,n,a)),6)}
`}export{h as a,O as i,T as n,_ as o,D as r,b as s,w as t};
import{aK as j,p as d,g as _,aj as W,ac as L,aN as m,aS as C,at as $,aQ as f,a9 as O,u as i,au as l,S as w,as as M,d as A,f as I,M as R,U as K,Q as N,n as J,aT as Q,$ as V}from"./index-DZB9kohV.js";const g="approle",k=e=>`ci-${e}`,F=e=>`machine-${e}`;async function q(e,a,s,t,n){const o=`identity/entity/name/${a}`;await e.create(`the entity ${a}`,o,{});const[{id:r},{accessor:c}]=await Promise.all([_(o),_(`sys/auth/${t}`)]);await d(`sys/grants/entity/id/${r}`,{grants:s}),await d("identity/entity-alias",{name:n,canonical_id:r,mount_accessor:c})}async function re(e,a,s){(await j("auth","approle")).some(({path:r})=>r===`${g}/`)||await d(`sys/auth/${g}`,{type:"approle"});const t=`auth/${g}/role/${a}`;await e.create(`the AppRole ${a}`,t,{token_ttl:"1h",token_max_ttl:"24h"});const{role_id:n}=await _(`${t}/role-id`);await q(e,F(a),s,g,n);const{secret_id:o}=await d(`${t}/secret-id`);return{roleId:n,secretId:o}}function B({platform:e,repository:a,branch:s,audience:t}){const n=e==="github"?"repository":"project_path",o=e==="github"?{ref:`refs/heads/${s}`}:{ref:s,ref_type:"branch"};return{role_type:"jwt",user_claim:n,bound_audiences:[t],bound_claims_type:"string",bound_claims:{[n]:a,...s?o:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function ce(e,a,s,t){const n=k(a);if((await j("auth")).some(({path:o})=>o===`${n}/`))throw new Error(`The auth method ${n} already exists. Choose another name.`);await W(`identity/entity/name/${n}`,`The entity ${n}`),await e.make(`the auth method ${n}`,()=>d(`sys/auth/${n}`,{type:"jwt",description:`CI jobs of ${t.repository}`}),()=>L(`sys/auth/${n}`)),await d(`auth/${n}/config`,{oidc_discovery_url:t.issuer}),await q(e,n,s,n,t.repository),await d(`auth/${n}/role/${a}`,B(t))}const S="secret.json",D="secrets.env",E=(e,a)=>e.replace(/^/gm," ".repeat(a)),p=(...e)=>e.filter(Boolean).join(`
`),P=({envFields:e})=>e?D:S;function H(e,a,s){const t=n=>`${n.replace(/[^\w.]|^$/g,"_")}={{ template "quoted" index ${a} ${f(n)} }}`;return String.raw`<<EOF
{{ define "quoted" -}}
{{ if eq (toJSON .) "null" }}{{ sprig_fail "a field is missing from the secret" }}{{ end -}}
"{{ print . | regexReplaceAll "[\\\\\"$]" "\\$0" }}"
{{- end -}}
{{ with secret ${f(e)} -}}
${s.map(t).join(`
`)}
{{- end }}
EOF`}function z({address:e,namespace:a,caCertificate:s},t){const n=p(`address = ${f(e)}`,a&&`namespace = ${f(a)}`,s&&`ca_cert = "${$}"`),o=`vault {
${E(n,2)}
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
`;if(!t)return o;const r=t.versioned?".Data.data":".Data",c=`{{ with secret ${JSON.stringify(t.apiPath)} }}{{ ${r} | toJSONPretty }}{{ end }}`,v=t.envFields?`
template_config {
  exit_on_retry_failure = true
}
`:"";return`${o}${v}
template {
  destination = "${P(t)}"
  perms       = "0600"
  contents    = ${t.envFields?H(t.apiPath,r,t.envFields):f(c)}
}
`}const X=e=>p("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",e?`cat ${P(e)}`:"ls -l token");function U(e,a,s){const t=o=>m(`${e.address}/v1/${O((e.namespace&&`${e.namespace}/`)+o)}`),n=`curl -sS --fail-with-body${e.caCertificate&&` --cacert ${$}`}`;return p(e.caCertificate&&`echo ${m(e.caCertificate)} >${$}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${m(a)} "$jwt" |`,`  ${n} --data @- ${t(`auth/${k(a)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',s?p(`printf 'X-Vault-Token: %s' "$token" |`,`  ${n} -H @- ${t(s.apiPath)} |`,`  jq -e ${s.versioned?".data.data":".data"} >${S}`,`jq keys ${S} # prints the names of the fields, but not their values`):'echo "Logged in."')}function Y(e,a,{branch:s,audience:t},n){const o=p(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${m(`&audience=${encodeURIComponent(t)}`)} |`,"  jq -r .value)",U(e,a,n));return`on:
  push:${s&&`
    branches: [${C(s)}]`}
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
${E(o,10)}
`}function G(e,a,{branch:s,audience:t},n){return`read-secrets:
  image: alpine${s&&`
  rules:
    - if: ${C(`$CI_COMMIT_BRANCH == ${JSON.stringify(s)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${C(t)}
  before_script:
    - apk add curl jq
  script:
    - |
${E(p("jwt=$CAVEAU_ID_TOKEN",U(e,a,n)),6)}
`}const Z=`services:
  app:
    image: nginx:alpine
    restart: unless-stopped
    env_file: ${D}
`,ee=e=>`cat >${e} <<EOF
[Unit]
Description=Docker Compose with secrets from Caveau
Wants=network-online.target docker.service
After=network-online.target docker.service caveau.service

[Service]
User=$(id -un)
WorkingDirectory=$PWD
ExecStartPre="$(command -v caveau)" agent -config=agent.hcl -exit-after-auth
ExecStart=/usr/bin/env docker compose up -d
RemainAfterExit=yes
Restart=on-failure
RestartSec=15

[Install]
WantedBy=multi-user.target
EOF`;function te({roleName:e}){const a=m(`compose-${e}.service`);return i(w,{children:[i("h3",{children:"Start the service at boot"}),i(l,{label:"compose.yaml",fileName:"compose.yaml",text:Z,children:["Add the ",i("code",{children:"env_file"})," line to your own service, or try this example. Each field of the secret becomes an environment variable. To rename or add a variable, edit its line in ",i("code",{children:"agent.hcl"}),"."]}),i(l,{label:"Unit command",text:ee(a),children:["Run this command in the same directory, as root or as a user who may run ",i("code",{children:"docker"}),"."]}),i(l,{label:"Start commands",text:`sudo install -m 644 ${a} /etc/systemd/system/
sudo systemctl enable --now ${a}`,children:["The service now gets its secrets at every boot. After you change the secret, run"," ",i("code",{children:["sudo systemctl restart ",a]}),"."]})]})}function ae(e,a){const s=Object.keys(e).filter(n=>n.endsWith("/")?a.startsWith(n):a===n),[t]=s.sort((n,o)=>o.length-n.length);return t!==void 0&&e[t]!=="writer"}async function ne(e){const a=async t=>t.endsWith("/")?(await J(Q({folder:t}))??[]).map(n=>n.path):[t],s=(await Promise.all(Object.keys(e).map(a))).flat();return[...new Set(s)].filter(t=>ae(e,t)).sort()}function le({role:e,grants:a,kvs:s}){const[t,n]=M(),[o,r]=A(""),c=I(()=>ne(a).catch(()=>[]),[]);return i(N,{query:c,children:v=>{const x=v.filter(u=>!("appRole"in e&&u.includes("?"))),h=o||x[0],y=s.find(u=>h?.startsWith(u.path)),b=y&&h?{apiPath:y.apiPath("data",h.slice(y.path.length)),versioned:y.versioned}:void 0;return i(w,{children:[i("p",{role:"status",children:["The role ",e.name," is ready. To change its access later, edit the grants of the entity"," ","appRole"in e?F(e.name):k(e.name)," on the Users page."]}),h?i(R,{label:"Secret to read",value:h,options:x.map(u=>[u,u]),onValueChange:r}):i("p",{class:"quiet",children:["No secret was found for the role to read, so this configuration only logs in. Store one in another tab, and then ",i(K,{label:"Search again",onClick:c.reload})]}),n,"appRole"in e?i(ie,{roleName:e.name,server:t,credentials:e.appRole,secret:b},h):e.ci.platform==="github"?i(l,{label:"secrets.yml",fileName:"secrets.yml",text:Y(t,e.name,e.ci,b),children:["Save this workflow in ",i("code",{children:".github/workflows/"}),", and push it to test the login. The runner must be able to reach this server."]}):i(l,{label:".gitlab-ci.yml",text:G(t,e.name,e.ci,b),children:["Add this job to ",i("code",{children:".gitlab-ci.yml"}),", and push it to test the login. The runner must be able to reach this server."]})]})}})}async function se({apiPath:e,versioned:a}){const s=await _(O(e));return Object.entries(a?s.data:s).flatMap(([t,n])=>typeof n=="object"?[]:[t])}function ie({roleName:e,secret:a,...s}){const[t,n]=A("compose"),o=I(async()=>a?se(a).catch(()=>[]):[],[]);if(!a)return i(T,{...s,secret:a});const r=t==="compose";return i(N,{query:o,children:c=>i(w,{children:[i(R,{label:"Use the secret in",value:t,options:[["compose","A Docker Compose service"],["json","A JSON file"]],onValueChange:n}),r&&!c.length?i("p",{class:"quiet",children:"The secret's fields could not be read, so agent.hcl uses “password” as an example."}):null,i(T,{...s,secret:r?{...a,envFields:c.length?c:["password"]}:a}),r?i(te,{roleName:e}):null]})})}function T({server:e,credentials:{roleId:a,secretId:s},secret:t}){return V(!0,"Leave this page? The secret ID will not be shown again."),i(w,{children:[i("p",{children:["Install Caveau on the machine, and save these files in"," ",t?.envFields?"the directory of your Compose project":"one directory",". Keep them and the agent's output out of version control."]}),i(l,{label:"role-id",text:a}),i(l,{label:"secret-id",text:s,secrets:[s],children:"The secret ID is the machine's password. It is shown only once, and it does not expire."}),e.caCertificate?i(l,{label:$,fileName:$,text:e.caCertificate,hideText:!0}):null,i(l,{label:"agent.hcl",fileName:"agent.hcl",text:z(e,t)}),i(l,{label:"Test commands",text:X(t),children:["Run these commands in that directory. Without ",i("code",{children:"-exit-after-auth"}),", the agent keeps running and keeps its files up to date."]})]})}export{T as A,le as I,ce as a,re as c,F as m};

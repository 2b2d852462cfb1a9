import{u as r,r as n,G as e}from"./index-DZB9kohV.js";function t(){return r("p",{children:r("a",{class:"button main",href:n(e),children:"Done"})})}export{t as D};

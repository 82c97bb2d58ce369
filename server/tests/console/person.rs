//! A browser without JavaScript. It relies on the templates, which escape all text and quote all attributes.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use reqwest::header::{CONTENT_TYPE, COOKIE, LOCATION, SET_COOKIE};

use crate::support::{http_client, until, within};

pub struct Person {
    base: String,
    client: reqwest::Client,
    pub cookies: Mutex<BTreeMap<String, String>>,
    /// Every `Set-Cookie` header so far.
    pub cookie_headers: Mutex<Vec<String>>,
    /// The header `console-refresh` of the next request.
    refresh_cause: Mutex<Option<&'static str>>,
}

#[derive(Debug, Default)]
pub struct Page {
    /// The URL after any redirections, relative to the console. One to an HTTPS site is not followed.
    pub url: String,
    pub status: u16,
    pub html: String,
    /// The text, with one space between elements.
    pub text: String,
    /// The text and the URL of each link.
    pub links: Vec<(String, String)>,
    pub forms: Vec<Form>,
}

/// A form with the values that a browser would send.
#[derive(Clone, Debug, Default)]
pub struct Form {
    pub action: String,
    pub is_post: bool,
    pub fields: Vec<(String, String)>,
    pub file: Option<Vec<u8>>,
}

impl Person {
    pub fn at(address: &str) -> Person {
        // This installs the TLS provider.
        http_client();
        let client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().expect("a client");
        Person {
            base: format!("http://{address}/console/"),
            client,
            cookies: Mutex::default(),
            cookie_headers: Mutex::default(),
            refresh_cause: Mutex::default(),
        }
    }

    pub async fn open(&self, url: &str) -> Page {
        self.send(url.to_owned(), None).await
    }

    /// Returns another browser with a copy of the cookies.
    pub fn copy_at(&self, address: &str) -> Person {
        Person { cookies: Mutex::new(self.cookies.lock().clone()), ..Person::at(address) }
    }

    pub async fn is_signed_in(&self) -> bool {
        self.refresh("timer").await.text.contains("Sign out")
    }

    /// Loads the header, as the script of a page does.
    pub async fn refresh(&self, cause: &'static str) -> Page {
        *self.refresh_cause.lock() = Some(cause);
        self.open("header?lang=en").await
    }

    /// Opens a page until it has this text, because panels share their figures for a moment.
    pub async fn until_shows(&self, url: &str, text: &str) -> Page {
        until(async || Some(self.open(url).await).filter(|page| page.text.contains(text))).await
    }

    pub async fn submit(&self, form: &Form) -> Page {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(&form.fields).finish();
        let body = match &form.file {
            _ if !form.is_post => return self.open(&format!("{}?{query}", form.action)).await,
            None => ("application/x-www-form-urlencoded", query.into_bytes()),
            Some(file) => {
                let part = |head: &str, value: &[u8]| {
                    [format!("--cut-here\r\nContent-Disposition: form-data; {head}\r\n\r\n").as_bytes(), value, b"\r\n"]
                        .concat()
                };
                let fields =
                    form.fields.iter().map(|(name, value)| part(&format!("name=\"{name}\""), value.as_bytes()));
                let rest = [part("name=\"file\"; filename=\"list\"", file), b"--cut-here--\r\n".to_vec()];
                ("multipart/form-data; boundary=cut-here", fields.chain(rest).flatten().collect())
            }
        };
        self.send(form.action.clone(), Some(body)).await
    }

    async fn send(&self, mut url: String, mut body: Option<(&str, Vec<u8>)>) -> Page {
        loop {
            let target = format!("{}{url}", self.base);
            let request = match body.take() {
                Some((kind, body)) => self.client.post(target).header(CONTENT_TYPE, kind).body(body),
                None => self.client.get(target),
            };
            let refresh_cause = self.refresh_cause.lock().take();
            let request = match refresh_cause {
                Some(cause) => request.header("console-refresh", cause),
                None => request,
            };
            let cookies: Vec<_> = self.cookies.lock().iter().map(|(name, value)| format!("{name}={value}")).collect();
            let response = within(request.header(COOKIE, cookies.join("; ")).send()).await.expect("a response");
            for cookie in response.headers().get_all(SET_COOKIE) {
                self.cookie_headers.lock().push(cookie.to_str().expect("text").to_owned());
                let pair = cookie.to_str().expect("text").split(';').next().and_then(|pair| pair.split_once('='));
                self.cookies.lock().extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
            }
            let Some(location) = response.headers().get(LOCATION) else {
                let status = response.status().as_u16();
                return Page::parse(url, status, within(response.text()).await.expect("a body"));
            };
            url = location.to_str().expect("text").to_owned();
            if url.starts_with("https://") {
                return Page { url, status: response.status().as_u16(), ..Page::default() };
            }
        }
    }
}

impl Page {
    fn parse(url: String, status: u16, html: String) -> Page {
        let (mut page, mut is_in_link) = (Page { url, status, ..Page::default() }, false);
        // A browser does not show the templates at the end of a page.
        let shown = html.split("<template").next().unwrap_or_default();
        for (tag, text) in shown.split('<').filter_map(|part| part.split_once('>')) {
            let (kind, text) = (tag.split_whitespace().next().unwrap_or_default(), unescaped(text));
            let attribute = |name| tag.split_once(&format!(" {name}=\""))?.1.split('"').next().map(unescaped);
            let has = |flag| tag.split('"').step_by(2).flat_map(str::split_whitespace).any(|word| word == flag);
            let (name, value) = (attribute("name"), attribute("value").unwrap_or_default());
            let is_sent = match attribute("type").as_deref() {
                Some("checkbox" | "radio") => has("checked"),
                kind => kind != Some("file"),
            };
            match (kind, page.forms.last_mut().map(|form| &mut form.fields)) {
                ("form", _) => page.forms.push(Form {
                    action: attribute("action").unwrap_or_default(),
                    is_post: attribute("method").is_some_and(|method| method == "post"),
                    ..Form::default()
                }),
                ("input", Some(fields)) if is_sent => fields.extend(name.map(|name| (name, value))),
                ("textarea", Some(fields)) => fields.extend(name.map(|name| (name, text.clone()))),
                ("select", Some(fields)) => fields.push((name.unwrap_or_default(), NO_OPTION.into())),
                ("option", Some(fields)) => {
                    let chosen = &mut fields.last_mut().expect("a select").1;
                    if chosen == NO_OPTION || has("selected") {
                        *chosen = value;
                    }
                }
                ("a", _) => page.links.push((String::new(), attribute("href").unwrap_or_default())),
                _ => {}
            }
            is_in_link = kind == "a" || is_in_link && kind != "/a";
            if let Some((words, _)) = page.links.last_mut().filter(|_| is_in_link) {
                words.push_str(&text);
            }
            text.split_whitespace().for_each(|word| page.text.extend([word, " "]));
        }
        Page { html, ..page }
    }

    /// Returns the last form that posts to this screen.
    #[track_caller]
    pub fn post_form(&self, action: &str) -> Form {
        self.form(action, true)
    }

    /// Returns the last form that opens this screen.
    #[track_caller]
    pub fn get_form(&self, action: &str) -> Form {
        self.form(action, false)
    }

    #[track_caller]
    fn form(&self, action: &str, is_post: bool) -> Form {
        let found = self.forms.iter().rfind(|form| form.action == action && form.is_post == is_post);
        found.unwrap_or_else(|| panic!("no form for {action} in {}: {}", self.url, self.text)).clone()
    }

    /// Returns the URL of the first link that contains this text.
    #[track_caller]
    pub fn href(&self, text: &str) -> &str {
        let found = self.links.iter().find(|(words, _)| words.contains(text));
        &found.unwrap_or_else(|| panic!("no link {text:?} in {}: {}", self.url, self.text)).1
    }

    #[track_caller]
    pub fn assert_shows(&self, present: &[&str], absent: &[&str]) {
        let missing: Vec<_> = present.iter().filter(|part| !self.text.contains(**part)).collect();
        let unwanted: Vec<_> = absent.iter().filter(|part| self.text.contains(**part)).collect();
        assert!(missing.is_empty() && unwanted.is_empty(), "lacks {missing:?}, has {unwanted:?}: {}", self.text);
    }
}

/// The value of a list before its first option.
const NO_OPTION: &str = "\0";

impl Form {
    /// Replaces the values of a field.
    pub fn with(mut self, name: &str, value: &str) -> Form {
        self.fields.retain(|(given, _)| given != name);
        self.and(name, value)
    }

    /// Adds a value, as a checkbox or a named button does.
    pub fn and(mut self, name: &str, value: &str) -> Form {
        self.fields.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn with_file(self, file: impl Into<Vec<u8>>) -> Form {
        Form { file: Some(file.into()), ..self }
    }

    pub fn value(&self, name: &str) -> &str {
        self.fields.iter().find(|(given, _)| given == name).map_or("", |(_, value)| value)
    }
}

fn unescaped(text: &str) -> String {
    let entities = [("&#60;", "<"), ("&#62;", ">"), ("&#34;", "\""), ("&#39;", "'"), ("&#38;", "&"), ("&amp;", "&")];
    entities.iter().fold(text.to_owned(), |text, (entity, character)| text.replace(entity, character))
}

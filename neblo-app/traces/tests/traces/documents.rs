//! Tests with documents that hold paths, signatures and other files.

use std::io::{Cursor, Read, Write};

use data_encoding::{BASE64, HEXLOWER};
use lopdf::{Document, Object, Stream, dictionary};

use crate::support::{READER, WRITER, find, holds, pack, read, scrub, try_cleaning, unpack, widen};

pub(crate) fn build_document(parts: &[(&str, &[u8])]) -> Vec<u8> {
    pack(&[&[("[Content_Types].xml", &b"<Types/>"[..])], parts].concat())
}

fn scrub_part(name: &str, bytes: &[u8]) -> Vec<u8> {
    unpack(&scrub(&build_document(&[(name, bytes)]))).remove(1).1
}

fn build_object(streams: &[(&str, &[u8])]) -> Vec<u8> {
    let mut file = cfb::CompoundFile::create_with_version(cfb::Version::V3, Cursor::new(Vec::new())).unwrap();
    streams.iter().for_each(|(name, bytes)| file.create_stream(name).unwrap().write_all(bytes).unwrap());
    file.flush().unwrap();
    file.into_inner().into_inner()
}

fn read_stream(object: &[u8], name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    cfb::CompoundFile::open(Cursor::new(object)).unwrap().open_stream(name).unwrap().read_to_end(&mut bytes).unwrap();
    bytes
}

fn prefix_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_le_bytes(), bytes].concat()
}

/// Builds the data of a file that was dropped into a document.
fn build_package(file: &[u8]) -> Vec<u8> {
    let path = b"C:\\Users\\kim\\a.jpg\0";
    [b"\x02\0a.jpg\0", &path[..], b"\0\0\x03\0", &prefix_length(path), &prefix_length(file)].concat()
}

/// Builds an object with the streams of Word, Excel and PowerPoint 97. Each names one person.
pub(crate) fn build_old_office() -> Vec<u8> {
    let section = [[32, 1, 4, 16, 0x1e, 12].map(u32::to_le_bytes).as_flattened(), b"Test Writer\0"].concat();
    let properties = [&[0; 44][..], &[48, 0, 0, 0], &section].concat();
    let table = [&[0xff, 0xff, 1, 0, 0, 0, 11, 0], &widen("Test Editor")[..]].concat();
    let mut header = vec![0; 1024];
    (header[2], header[0x236]) = (0xc1, table.len() as u8);
    let comment = [&b"\x0f\0\xe0\x2e\x1e\0\0\0\0\0\xba\x0f\x16\0\0\0"[..], &widen(READER)].concat();
    build_object(&[
        ("\u{5}SummaryInformation", &properties),
        ("WordDocument", &header),
        ("0Table", &table),
        ("Workbook", b"\x5c\0\x0d\0\x0a\0\0Test Clerk\x04\x02\x04\0cell"),
        ("PowerPoint Document", &comment),
        ("\u{1}Ole10Native", &prefix_length(&build_package(&read("xmp.jpg")))),
    ])
}

pub(crate) fn build_rtf() -> Vec<u8> {
    let package = prefix_length(&build_package(&read("xmp.png")));
    let object = [&[1, 5, 0, 0, 2, 0, 0, 0], &prefix_length(b"Package\0")[..], &[0; 8], &package].concat();
    let head =
        r"{\rtf1{\*\revtbl {Unknown;}{Test \'c9ditor;}}{\info{\author Test Reader}{\creatim\yr2020}}See you on Sunday";
    let (photo, object) = (HEXLOWER.encode(&read("xmp.jpg")), HEXLOWER.encode(&object));
    [head, r"{\pict\jpegblip ", &photo, r"}{\object{\*\objdata ", &object, "}}}"].concat().into_bytes()
}

pub(crate) fn build_svg() -> Vec<u8> {
    let head = r#"<svg inkscape:export-filename="/home/kim/a.png"><!-- Test --><metadata><dc:creator>Test Reader</dc:creator></metadata>"#;
    format!(r#"{head}<image href="data:image/jpeg;base64,{}"/><text>Hi</text></svg>"#, BASE64.encode(&read("xmp.jpg")))
        .into_bytes()
}

pub(crate) const PAGE: &[u8] = b"<!DOCTYPE html><meta charset=utf-8><META name=author content='Test Writer'><p>Hi";

fn extend_pdf(key: &str, build: impl FnOnce(&mut Document) -> Object) -> Vec<u8> {
    let (mut document, mut bytes) = (Document::load_mem(&read("plain.pdf")).unwrap(), Vec::new());
    let value = build(&mut document);
    document.catalog_mut().unwrap().set(key, value);
    document.save_to(&mut bytes).unwrap();
    bytes
}

fn attach(file: Vec<u8>) -> Vec<u8> {
    extend_pdf("AF", |document| {
        let mut stream = Stream::new(
            dictionary! { "Params" => dictionary! { "ModDate" => Object::string_literal("D:2020") } },
            file,
        );
        stream.compress().unwrap();
        dictionary! { "F" => Object::string_literal("/C/Users/kim/a"), "EF" => dictionary! { "F" => document.add_object(stream) } }.into()
    })
}

#[test]
fn login_names_in_paths_are_found_and_masked() {
    for (path, masked) in [
        (r"file:///C:\Users\kim\a.dotx", r"file:///C:\Users\---\a.dotx"),
        ("/Documents%20and%20Settings/kim/a.xls", "/Documents%20and%20Settings/---/a.xls"),
        ("Macintosh HD:Users:kim:a.png", "Macintosh HD:Users:---:a.png"),
        ("/home/kim/a.odt", "/home/---/a.odt"),
        ("https://a-my.sharepoint.com/personal/kim/a", "https://a-my.sharepoint.com/personal/---/a"),
        ("https://example.org/users/kim/a", "https://example.org/users/kim/a"),
        ("At home: Kim: cooking", "At home: Kim: cooking"),
    ] {
        let link = |path| format!(r#"<Relationship Target="{path}"/>"#).into_bytes();
        assert_eq!(scrub_part("word/_rels/a.rels", &link(path)), link(masked));
        let authors = find(&build_document(&[("word/_rels/a.rels", &link(path))])).authors;
        assert_eq!(authors, if path == masked { &[][..] } else { &["kim"] });
    }
}

#[test]
fn names_and_properties_go_but_what_a_reader_sees_stays() {
    for (part, cleaned) in [
        (r#"<a refreshedBy='Kim "K"' refreshedDate="4" b='"'/>"#, r#"<a refreshedBy="Author" b='"'/>"#),
        (
            r#"<w:ins w:author="Kim" w:date="2020" w:rsidR="1">Kim</w:ins>"#,
            r#"<w:ins w:author="Author" w:date="2020">Kim</w:ins>"#,
        ),
        (
            "<coreProperties><title>Hi</title><created>2020</created></coreProperties>",
            "<coreProperties><title>Hi</title></coreProperties>",
        ),
        (
            "<authors><author>Kim</author></authors><t>Kim:</t>",
            "<authors><author>Author</author></authors><t>Author:</t>",
        ),
        (r#"<dbPr connection="DSN=a;UID=kim;PWD=b"/>"#, r#"<dbPr connection="DSN=a;UID=;PWD="/>"#),
        ("<xml><![if a]><br><![endif]></xml>", "<xml><![if a]><br><![endif]></xml>"),
        ("<text:meta><text:span>Hi</text:span></text:meta>", "<text:meta><text:span>Hi</text:span></text:meta>"),
    ] {
        assert_eq!(String::from_utf8(scrub_part("a.xml", part.as_bytes())).unwrap(), cleaned);
    }
    let record = |name| [&[0xf8, 4, 10, 3, 0, 0, 0], &widen(name)[..]].concat();
    assert_eq!(scrub_part("xl/comments1.bin", &record("Kim")), record("---"));
}

#[test]
fn a_part_that_is_left_out_leaves_no_link_behind() {
    let document = pack(&[
        ("[Content_Types].xml", br#"<Types><Override PartName="/docProps/custom.xml"/></Types>"#),
        ("_rels/.rels", br#"<Relationships><Relationship Target="docProps/thumbnail.jpeg"/></Relationships>"#),
        (
            "docProps/custom.xml",
            br#"<Properties><property name="Owner"><vt:lpwstr>Test Reader</vt:lpwstr></property></Properties>"#,
        ),
        ("docProps/thumbnail.jpeg", &read("plain.jpg")),
    ]);
    assert_eq!(find(&document).authors, [READER]);
    let parts: Vec<_> = unpack(&scrub(&document)).into_iter().map(|it| String::from_utf8(it.1).unwrap()).collect();
    assert_eq!(parts, ["<Types></Types>", "<Relationships></Relationships>"]);
}

#[test]
fn embedded_and_attached_documents_are_cleaned_too() {
    let inner = scrub(&read("letter.docx"));
    assert_eq!(scrub_part("word/embeddings/a.docx", &read("letter.docx")), inner);
    assert_eq!(
        unpack(&scrub(&pack(&[("a.docx", &read("letter.docx")), ("__MACOSX/._a", b"\0")]))),
        [("a.docx".into(), inner.clone())]
    );
    let pdf = attach(read("letter.docx"));
    assert!(find(&pdf).place);
    let cleaned = scrub(&pdf);
    let document = Document::load_mem(&cleaned).unwrap();
    assert!(
        document
            .objects
            .values()
            .any(|it| it.as_stream().is_ok_and(|it| it.get_plain_content().is_ok_and(|it| it == inner)))
    );
    assert!(!holds(&cleaned, "kim") && !holds(&cleaned, "D:20"));
}

#[test]
fn embedded_objects_of_old_office_lose_their_names() {
    let mut authors = find(&build_old_office()).authors;
    authors.sort();
    assert_eq!(authors, ["Test Clerk", "Test Editor", READER, WRITER, "kim"]);
    let cleaned = scrub_part("word/embeddings/oleObject1.bin", &build_old_office());
    assert!(["Test", "T\0e\0s\0t", "kim"].iter().all(|it| !holds(&cleaned, it)));
    assert!(read_stream(&cleaned, "Workbook").ends_with(b"\x04\x02\x04\0cell"));
    assert!(
        read_stream(&cleaned, "\u{1}Ole10Native").ends_with(&[prefix_length(&read("plain.jpg")), vec![0, 0]].concat())
    );
}

#[test]
fn a_photo_within_a_drawing_is_cleaned_where_it_lies() {
    let drawing =
        [b"\xd7\xcd\xc6\x9a", &read("place.jpg")[..], &read("place.png"), &widen(r"C:\Users\kim\a"), b"end"].concat();
    let cleaned = scrub_part("word/media/a.wmf", &drawing);
    assert!(find(&drawing).place && cleaned.len() == drawing.len() && cleaned.ends_with(b"end"));
    assert!(!holds(&cleaned, WRITER) && !holds(&cleaned, "k\0i\0m"));
}

#[test]
fn an_author_in_an_earlier_version_of_a_pdf_is_found() {
    let pdf = [read("plain.pdf"), b"\n% <</Author (Test Writer)>>\n".to_vec()].concat();
    assert_eq!(find(&pdf).authors, [WRITER]);
    assert!(!holds(&scrub(&pdf), WRITER));
}

#[test]
fn rtf_svg_and_html_are_not_plain_text() {
    assert_eq!(find(&build_rtf()).authors, ["Test Éditor", READER, WRITER, "kim"]);
    let rtf = String::from_utf8(scrub(&build_rtf())).unwrap().replace("\r\n", "");
    assert!(rtf.starts_with(r"{\rtf1{\*\revtbl {Author;}{Author;}}{}See you on Sunday"), "{rtf}");
    assert!([read("plain.jpg"), read("plain.png")].iter().all(|it| rtf.contains(&HEXLOWER.encode(it))));
    assert!(find(&build_svg()).place);
    let photo = BASE64.encode(&read("plain.jpg"));
    assert_eq!(
        scrub(&build_svg()),
        format!(r#"<svg><image href="data:image/jpeg;base64,{photo}"/><text>Hi</text></svg>"#).as_bytes()
    );
    assert_eq!(scrub(PAGE), b"<!DOCTYPE html><meta charset=utf-8><p>Hi");
}

#[test]
fn a_document_is_refused_if_any_part_cannot_be_cleaned() {
    let signature = b"<Signature xmlns='xmldsig#'><SignatureValue/><X509IssuerName>CN=Test Writer</X509IssuerName><City>A town</City>";
    let signed = build_document(&[("_xmlsignatures/sig1.xml", signature)]);
    assert!(find(&signed).authors == [WRITER] && !find(&signed).place);
    let signed_pdf = extend_pdf("AcroForm", |_| {
        dictionary! { "ByteRange" => vec![], "Contents" => Object::string_literal("") }.into()
    });
    let nested = (0..9).fold(read("plain.jpg"), |inner, _| pack(&[("a", &inner)]));
    for (file, why) in [
        (signed, "it is signed"),
        (signed_pdf, "it is signed"),
        (attach(read("place.dng")), "a file in it is a raw photo"),
        (build_document(&[("word/media/a", b"\0\x01\x02")]), "a file in it is of a kind that NEBLO cannot clean"),
        (build_object(&[("EncryptedPackage", b"a")]), "it is encrypted"),
        (build_old_office(), "it is in an old Office format"),
        (nested, "a file in it is nested too deeply"),
    ] {
        assert_eq!(try_cleaning(&file).unwrap_err(), why);
    }
}
